import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.ProducerFencedException;

/** A service that copies orders to invoices in transactions, and carries on after an abort. */
public final class AbortWithoutRewind {
    public static void main(String[] arguments) {
        try (var producer = Common.producer("transactional.id", "billing");
                var consumer = Common.subscribe("orders")) {
            producer.initTransactions();
            while (true) {
                var orders = consumer.poll(Duration.ofSeconds(1));
                if (orders.isEmpty()) {
                    continue;
                }
                try {
                    producer.beginTransaction();
                    for (var order : orders) {
                        producer.send(new ProducerRecord<>("invoices", order.key(), order.value()));
                    }
                    var polledOnly = List.of(arguments).contains("--polled-offsets");
                    if (polledOnly) {
                        // The client's bug needs a batch that is in flight before the offsets are sent.
                        LockSupport.parkNanos(Duration.ofMillis(300).toNanos());
                    }
                    var offsets = polledOnly ? orders.nextOffsets() : positions(consumer);
                    producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                    producer.commitTransaction();
                } catch (ProducerFencedException fenced) {
                    throw fenced;
                } catch (KafkaException error) {
                    System.err.println("aborting: " + error);
                    // Bug: an abort leaves the consumer's position after the aborted orders.
                    producer.abortTransaction();
                    if (Common.isRepaired(arguments)) {
                        rewind(consumer);
                        // An expired member's transactions fail until its next heartbeat.
                        LockSupport.parkNanos(Duration.ofMillis(100).toNanos());
                    }
                }
            }
        }
    }

    /**
     * The positions in all assigned partitions. If a transaction's offsets omit a partition of an aborted one, the
     * producer can repeat its TxnOffsetCommit without end.
     */
    private static Map<TopicPartition, OffsetAndMetadata> positions(Consumer<String, String> consumer) {
        var positions = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (var partition : consumer.assignment()) {
            positions.put(partition, new OffsetAndMetadata(consumer.position(partition)));
        }
        return positions;
    }

    private static void rewind(Consumer<String, String> consumer) {
        var committed = consumer.committed(consumer.assignment());
        for (var partition : consumer.assignment()) {
            if (committed.get(partition) == null) {
                consumer.seekToBeginning(List.of(partition));
            } else {
                consumer.seek(partition, committed.get(partition));
            }
        }
    }
}
