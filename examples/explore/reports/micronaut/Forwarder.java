package billing;

import io.micronaut.configuration.kafka.annotation.KafkaClient;
import io.micronaut.configuration.kafka.annotation.KafkaListener;
import io.micronaut.configuration.kafka.annotation.OffsetReset;
import io.micronaut.configuration.kafka.annotation.OffsetStrategy;
import io.micronaut.configuration.kafka.annotation.Topic;
import io.micronaut.runtime.Micronaut;

/** A Micronaut listener that copies orders to invoices, and commits after each record. */
@KafkaListener(
        groupId = "billing",
        offsetReset = OffsetReset.EARLIEST,
        offsetStrategy = OffsetStrategy.SYNC_PER_RECORD)
public class Forwarder {
    /** A method that returns void blocks until the broker has acknowledged the record. */
    @KafkaClient(acks = KafkaClient.Acknowledge.ALL)
    public interface Invoices {
        @Topic("invoices")
        void send(String invoice);
    }

    private final Invoices invoices;

    Forwarder(Invoices invoices) {
        this.invoices = invoices;
    }

    @Topic("orders")
    void copy(String order) {
        invoices.send(order);
    }

    public static void main(String[] args) {
        Micronaut.build(args).mainClass(Forwarder.class).deduceEnvironment(false).start();
    }
}
