import java.util.ArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.ProducerRecord;

/** A job that publishes the revisions of a document. Readers keep the last one that they see. */
public final class ReorderedRetries {
    public static void main(String[] arguments) throws ExecutionException, InterruptedException {
        // Bug: without idempotence, a retried batch lands behind the batches that were sent after it.
        try (var producer = Common.producer("enable.idempotence", Common.isRepaired(arguments))) {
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
