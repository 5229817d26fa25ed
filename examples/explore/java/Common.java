import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** What the Java examples share: their settings and clients. */
final class Common {
    static final String BOOTSTRAP = System.getenv("KAFKA_BOOTSTRAP_SERVERS");

    private Common() {}

    static boolean isRepaired(String[] arguments) {
        return List.of(arguments).contains("--repaired");
    }

    static KafkaProducer<String, String> producer(String key, Object value) {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", BOOTSTRAP, key, value));
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    /** A member of the group "billing" that commits its offsets manually. */
    static KafkaConsumer<String, String> subscribe(String topic) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", BOOTSTRAP,
                "group.id", "billing",
                "auto.offset.reset", "earliest",
                "enable.auto.commit", false,
                "isolation.level", "read_committed",
                "max.poll.records", 2);
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }
}
