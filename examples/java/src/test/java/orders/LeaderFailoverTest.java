// KafkaTemplate and @KafkaListener across the death of a partition's leader.
package orders;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import highwater.junit.Cluster;
import highwater.junit.Highwater;
import java.time.Duration;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;

@SpringBootTest
@Highwater
class LeaderFailoverTest {
    @Autowired
    KafkaTemplate<String, String> kafka;

    @Autowired
    OrderApplication application;

    @Test
    void everyOrderShipsAlthoughTheLeaderDies(Cluster cluster) {
        kafka.send("orders", "before").join();
        awaitShipped("before");

        int killed = cluster.kill("leader:orders");
        kafka.send("orders", "after").join();

        awaitShipped("before", "after");
        assertThat(cluster.leader("orders").orElseThrow()).isNotEqualTo(killed);
        assertThat(cluster.consume("orders")).containsExactly("before", "after");
    }

    private void awaitShipped(String... orders) {
        await().atMost(Duration.ofMinutes(1))
                .untilAsserted(() -> assertThat(application.shipped()).containsExactly(orders));
    }
}
