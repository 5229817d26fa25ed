import java.time.Duration;
import org.apache.kafka.clients.producer.ProducerRecord;

/** A service that copies orders to invoices in transactions. It exits on any error. */
public final class OffsetsOutsideTransaction {
    public static void main(String[] arguments) {
        try (var producer = Common.producer("transactional.id", "billing");
                var consumer = Common.subscribe("orders")) {
            producer.initTransactions();
            while (true) {
                var orders = consumer.poll(Duration.ofSeconds(1));
                if (orders.isEmpty()) {
                    continue;
                }
                producer.beginTransaction();
                for (var order : orders) {
                    producer.send(new ProducerRecord<>("invoices", order.key(), order.value()));
                }
                if (Common.isRepaired(arguments)) {
                    producer.sendOffsetsToTransaction(orders.nextOffsets(), consumer.groupMetadata());
                    producer.commitTransaction();
                } else {
                    // Bug: the invoices can be committed without the offsets.
                    producer.commitTransaction();
                    consumer.commitSync();
                }
            }
        }
    }
}
