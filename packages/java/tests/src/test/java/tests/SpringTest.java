// A cluster lives as long as the application context that Spring caches.
package tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;
import static tests.Run.assertContains;

import highwater.junit.Cluster;
import highwater.junit.Highwater;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

class SpringTest {
    private static final List<Cluster> SEEN = new ArrayList<>();

    /** Like a Kafka client, it needs the cluster while it shuts down. */
    static class Application implements DisposableBean {
        static Cluster cluster;
        static boolean stoppedBeforeTheCluster;

        @Value("${spring.kafka.bootstrap-servers}")
        String bootstrap;

        @Override
        public void destroy() {
            cluster.heal();
            stoppedBeforeTheCluster = true;
        }
    }

    @SpringJUnitConfig(Application.class)
    @Highwater(brokers = 1)
    static class First {
        @Autowired
        Application application;

        @Test
        void connects(Cluster cluster) {
            assertEquals(cluster.bootstrap(), application.bootstrap);
            cluster.heal();
            SEEN.add(cluster);
        }

        @Nested
        class Inner {
            @Test
            void autowired(@Autowired Cluster cluster) {
                connects(cluster);
            }
        }
    }

    static class Second extends First {}

    @SpringJUnitConfig(Application.class)
    @Highwater(brokers = 1, config = "key.of.the.context=1")
    static class OtherOptions {
        @Autowired
        Cluster cluster;

        @Test
        @DirtiesContext
        void fails() {
            Application.cluster = cluster;
            fail("expected");
        }
    }

    @Test
    void classesWithEqualOptionsShareAClusterUntilTheContextCloses() {
        Run.of(First.class, Second.class).assertPassed(4);
        SEEN.forEach(cluster -> assertSame(SEEN.get(0), cluster));

        Run run = Run.of(OtherOptions.class);
        assertContains("key.of.the.context", run.logOf("fails"));
        assertNotSame(SEEN.get(0), Application.cluster);
        assertTrue(Application.stoppedBeforeTheCluster);
        Run.assertStopped(Application.cluster);
        Application.cluster = SEEN.get(0);
    }

    @SpringJUnitConfig(Application.class)
    static class OnMethod {
        @Test
        @Highwater
        void rejected(Cluster cluster) {}
    }

    @Test
    void anAnnotationOnAMethodIsRejected() {
        assertContains("move @Highwater to the class", Run.of(OnMethod.class).failures());
    }
}
