import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.errors.ClusterAuthorizationException;
import org.apache.kafka.common.errors.GroupAuthorizationException;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.apache.kafka.common.errors.TransactionalIdAuthorizationException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Checks the exceptions of denied operations. Alice owns the topics and groups named ok*, and may
 * only describe the topic "listed". Bob has no ACLs.
 *
 * <p>usage: AclDenials.java BOOTSTRAP
 */
public final class AclDenials {
    private static String bootstrap;

    private AclDenials() {}

    private static Map<String, Object> settings(String user, Map<String, Object> more) {
        Map<String, Object> all = new HashMap<>(more);
        all.put("bootstrap.servers", bootstrap);
        all.put("security.protocol", "SASL_PLAINTEXT");
        all.put("sasl.mechanism", "PLAIN");
        all.put("sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required"
                + " username=\"" + user + "\" password=\"" + user + "-secret\";");
        return all;
    }

    private static Object produce(String user, String topic, Map<String, Object> more) throws Exception {
        var serializer = new StringSerializer();
        try (var producer = new KafkaProducer<>(settings(user, more), serializer, serializer)) {
            if (more.containsKey("transactional.id")) {
                producer.initTransactions();
            }
            return producer.send(new ProducerRecord<>(topic, "value")).get();
        }
    }

    private static Object consume(String protocol, String group, String topic) {
        var more = Map.<String, Object>of(
                "group.protocol", protocol, "group.id", group, "auto.offset.reset", "earliest");
        var deserializer = new StringDeserializer();
        try (var consumer = new KafkaConsumer<>(settings("alice", more), deserializer, deserializer)) {
            consumer.subscribe(List.of(topic));
            return consumer.poll(Duration.ofSeconds(60)).iterator().next();
        }
    }

    private static void expect(Class<?> expected, Callable<?> operation) throws Exception {
        try {
            operation.call();
        } catch (Exception error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                if (expected.isInstance(cause)) {
                    return;
                }
            }
            throw error;
        }
        throw new AssertionError("expected " + expected.getSimpleName());
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        produce("alice", "ok", Map.of());
        for (String topic : List.of("listed", "secret", "absent")) {
            expect(TopicAuthorizationException.class, () -> produce("alice", topic, Map.of()));
        }
        expect(TransactionalIdAuthorizationException.class,
                () -> produce("alice", "ok", Map.of("transactional.id", "x")));
        for (String protocol : List.of("classic", "consumer")) {
            consume(protocol, "ok-" + protocol, "ok");
            expect(GroupAuthorizationException.class, () -> consume(protocol, "secret", "ok"));
            for (String topic : List.of("listed", "secret")) {
                expect(TopicAuthorizationException.class, () -> consume(protocol, "ok-" + protocol + topic, topic));
            }
        }
        try (Admin alice = Admin.create(settings("alice", Map.of()));
                Admin bob = Admin.create(settings("bob", Map.of()))) {
            if (!alice.listTopics().names().get().equals(Set.of("ok", "listed"))
                    || !bob.listTopics().names().get().isEmpty()) {
                throw new AssertionError("a topic list is not filtered");
            }
            var topic = List.of(new NewTopic("new", 1, (short) 1));
            expect(TopicAuthorizationException.class, () -> alice.createTopics(topic).all().get());
            expect(ClusterAuthorizationException.class, () -> alice.describeAcls(AclBindingFilter.ANY).values().get());
        }
        System.out.println("ok");
    }
}
