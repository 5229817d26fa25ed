import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A service that copies orders to invoices through a share group. It exits on any error. */
public final class AcceptBeforeFlush {
    public static void main(String[] arguments) throws ExecutionException, InterruptedException {
        Map<String, Object> config = Map.of("bootstrap.servers", Common.BOOTSTRAP, "group.id", "billing");
        try (var producer = Common.producer("acks", "all");
                var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            while (true) {
                List<Future<RecordMetadata>> sends = new ArrayList<>();
                for (var order : consumer.poll(Duration.ofSeconds(1))) {
                    sends.add(producer.send(new ProducerRecord<>("invoices", order.key(), order.value())));
                }
                // Bug: the next poll accepts the orders, whether or not their invoices are written.
                if (Common.isRepaired(arguments)) {
                    for (var send : sends) {
                        send.get();
                    }
                }
            }
        }
    }
}
