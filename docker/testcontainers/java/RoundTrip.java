import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with each Testcontainers class for Java, and reads back what it writes. */
public final class RoundTrip {
    private static final List<String> VALUES = List.of("one", "two", "three");

    private RoundTrip() {}

    public static void main(String[] arguments) throws Exception {
        var image = DockerImageName.parse(System.getenv("HIGHWATER_IMAGE"));
        try (var kafka = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"))) {
            kafka.start();
            roundTrip("KafkaContainer", kafka.getBootstrapServers());
        }
        var confluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        try (var kafka = new ConfluentKafkaContainer(confluent)) {
            kafka.start();
            roundTrip("ConfluentKafkaContainer", kafka.getBootstrapServers());
        }
        withEmbeddedZooKeeper(confluent);
    }

    @SuppressWarnings("deprecation")
    private static void withEmbeddedZooKeeper(DockerImageName image) throws Exception {
        try (var kafka = new org.testcontainers.containers.KafkaContainer(image)) {
            kafka.start();
            roundTrip("containers.KafkaContainer", kafka.getBootstrapServers());
        }
    }

    private static void roundTrip(String name, String servers) throws Exception {
        Map<String, Object> producing = Map.of("bootstrap.servers", servers);
        try (var producer = new KafkaProducer<>(producing, new StringSerializer(), new StringSerializer())) {
            for (String value : VALUES) {
                producer.send(new ProducerRecord<>("events", value)).get();
            }
        }
        Map<String, Object> consuming =
                Map.of("bootstrap.servers", servers, "group.id", "java", "auto.offset.reset", "earliest");
        List<String> received = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(consuming, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("events"));
            var deadline = Instant.now().plusSeconds(60);
            while (received.size() < VALUES.size() && Instant.now().isBefore(deadline)) {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> received.add(record.value()));
            }
        }
        if (!received.equals(VALUES)) {
            throw new AssertionError(name + " read " + received + ", expected " + VALUES);
        }
        System.out.println("Java " + name + ": read " + received.size() + " records");
    }
}
