import java.util.Map;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Writes each order on standard input to the topic "orders". An exception ends the program. */
public final class Producer {
    public static void main(String[] arguments) throws Exception {
        try (var producer = Clients.producer(Map.of("acks", "1"))) {
            for (var order : new String(System.in.readAllBytes()).lines().toList()) {
                var customer = order.split(",")[1];
                producer.send(new ProducerRecord<>("orders", customer, order)).get();
            }
        }
    }
}
