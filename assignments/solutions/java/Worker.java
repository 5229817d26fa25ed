import java.time.Duration;
import java.util.Map;
import org.apache.kafka.clients.producer.ProducerRecord;

/** Writes an invoice for each order. An exception ends the program. */
public final class Worker {
    public static void main(String[] arguments) throws Exception {
        try (var producer = Clients.producer(Map.of()); var consumer = Clients.subscribe("worker")) {
            while (true) {
                var orders = consumer.poll(Duration.ofSeconds(1));
                for (var order : orders) {
                    var fields = order.value().split(",");
                    var invoice = fields[0] + "," + (Integer.parseInt(fields[2]) + 499);
                    producer.send(new ProducerRecord<>("invoices", order.key(), invoice)).get();
                }
                // A crash before this line repeats the invoices, and loses none.
                consumer.commitSync(orders.nextOffsets());
            }
        }
    }
}
