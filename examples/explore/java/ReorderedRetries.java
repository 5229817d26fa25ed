import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.ProducerRecord;

/** A job that publishes the revisions of a document. Readers keep the last one that they see. */
public final class ReorderedRetries {
    public static void main(String[] arguments) throws ExecutionException, InterruptedException {
        // Bug: without idempotence, a retried batch lands behind the batches that were sent after it.
        // Idempotence alone does not protect a producer's first batch (KAFKA-15591), so the repair
        // restores it, which is the default, and also sends one batch at a time.
        try (var producer = Common.isRepaired(arguments)
                ? Common.producer("max.in.flight.requests.per.connection", 1)
                : Common.producer("enable.idempotence", List.of(arguments).contains("--idempotent"))) {
            var sent = new ArrayList<Future<?>>();
            for (int revision = 1; revision <= 12; revision++) {
                var document = "{\"revision\": %d, \"text\": \"%s\"}".formatted(revision, "text ".repeat(1000));
                sent.add(producer.send(new ProducerRecord<>("documents", "terms", document)));
            }
            for (var acknowledgement : sent) {
                acknowledgement.get();
            }
        }
    }
}
