import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;

/** A service that copies orders to invoices exactly once, with Kafka Streams. */
public final class StreamsCopier {
    public static void main(String[] arguments) {
        var builder = new StreamsBuilder();
        builder.stream("orders").to("invoices");
        var config = new StreamsConfig(Map.of(
                "bootstrap.servers", Common.BOOTSTRAP,
                "application.id", "billing",
                "processing.guarantee", "exactly_once_v2",
                "default.key.serde", Serdes.StringSerde.class,
                "default.value.serde", Serdes.StringSerde.class));
        var streams = new KafkaStreams(builder.build(), config);
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
