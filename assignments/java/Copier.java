import java.time.Duration;
import java.util.Map;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Copies each order to the topic "archive". An exception ends the program. */
public final class Copier {
    public static void main(String[] arguments) {
        try (var producer = Clients.producer(Map.of("transactional.id", "copier"));
                var consumer = Clients.subscribe("copier")) {
            producer.initTransactions();
            while (true) {
                var orders = consumer.poll(Duration.ofSeconds(1));
                if (!orders.isEmpty()) {
                    producer.beginTransaction();
                    orders.forEach(it -> producer.send(new ProducerRecord<>("archive", it.key(), it.value())));
                    producer.commitTransaction();
                    consumer.commitSync(orders.nextOffsets());
                }
            }
        }
    }
}
