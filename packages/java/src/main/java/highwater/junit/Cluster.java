// The public face of a running cluster.
package highwater.junit;

import java.lang.reflect.Array;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/**
 * A cluster in a child process, on free ports. It runs until {@link #close} or the death of this JVM.
 *
 * <p>{@link Highwater} manages one for a test; {@link #builder} starts one anywhere else. Threads can
 * share it. Methods throw {@link HighwaterException} with the server's message.
 */
public final class Cluster extends Control implements AutoCloseable {
    private final ClusterProcess process;
    private final String bootstrap;
    private final String rules;

    private Cluster(ClusterProcess process, Map<?, ?> ready, String token) {
        super((String) ready.get("control"), token != null ? token : (String) ready.get("token"));
        this.process = process;
        bootstrap = (String) ready.get("bootstrap");
        rules = ready.get("rules") instanceof String reported ? reported : "highwater";
        if (ready.get("warnings") instanceof List<?> warnings) {
            warnings.forEach(Control::warn);
        }
    }

    /** The options of a new cluster, by default three brokers with short timeouts. */
    public static Builder builder() {
        return new Builder();
    }

    static Cluster start(Highwater options) {
        Builder builder = builder().brokers(options.brokers()).preset(options.preset()).args(options.args());
        for (String setting : options.config()) {
            String[] pair = setting.split("=", 2);
            if (pair.length < 2 || pair[0].isBlank()) {
                // The entry may be a secret.
                throw new HighwaterException("each entry in the config of @Highwater must be key=value");
            }
            builder.config(pair[0].strip(), pair[1]);
        }
        builder.racks(options.racks());
        return builder.rules(options.rules()).kafkaVersion(options.kafkaVersion()).start();
    }

    /** The value for a client's {@code bootstrap.servers}. */
    public String bootstrap() {
        return bootstrap;
    }

    /** The addresses in {@link #bootstrap}, for clients that take a list. */
    public List<String> brokers() {
        return List.of(bootstrap.split(","));
    }

    /** The rules that the cluster follows: "highwater" or "kafka". */
    public String rules() {
        return rules;
    }

    /** The id of the cluster's process. */
    public long pid() {
        return process.pid();
    }

    /** The log so far: warnings, elections, ISR changes and truncations. It remains after {@link #close}. */
    public String log() {
        return process.log();
    }

    /** Stops the cluster and deletes its data. Later calls do nothing. */
    @Override
    public void close() {
        process.stop();
    }

    /** The options of {@link Highwater}, and those that do not belong in an annotation. */
    public static final class Builder {
        private final List<String> args = new ArrayList<>();
        private final Properties config = new Properties();
        private int brokers = 3;
        private String preset = "fast";
        private String rules;
        private String kafkaVersion;
        private String binary;
        private String token;

        private Builder() {}

        /** Sets the number of brokers. Their ids start at 1. */
        public Builder brokers(int brokers) {
            this.brokers = brokers;
            return this;
        }

        /** Sets the preset; null or "" keeps Kafka's defaults. */
        public Builder preset(String preset) {
            this.preset = preset;
            return this;
        }

        /** Sets the replication and group rules: "kafka" for Apache Kafka's. The default is "highwater". */
        public Builder rules(String rules) {
            this.rules = rules;
            return this;
        }

        /** Sets the release of Apache Kafka whose API versions and features clients see, such as "3.9". */
        public Builder kafkaVersion(String kafkaVersion) {
            this.kafkaVersion = kafkaVersion;
            return this;
        }

        /** Adds racks. The nodes get the names in turn, and "ID=NAME" names one node's rack. */
        public Builder racks(String... racks) {
            return racks.length == 0 ? this : args("--racks=" + String.join(",", racks));
        }

        /**
         * Adds a broker setting, which overrides the preset. A collection or array stands for its items,
         * separated by commas. A key that is unknown or has no effect causes a warning on standard error.
         */
        public Builder config(String key, Object value) {
            config.setProperty(key, text(key, value));
            return this;
        }

        private static String text(String key, Object value) {
            if (value == null || value instanceof Map) {
                throw new HighwaterException("config " + key + " must be a string, number, boolean or list of those,"
                        + " not " + (value == null ? "null" : "a map"));
            } else if (value instanceof Collection<?> items) {
                return items.stream().map(item -> text(key, item)).collect(Collectors.joining(","));
            } else if (value instanceof char[] password) {
                return new String(password);
            } else if (value.getClass().isArray()) {
                IntStream indexes = IntStream.range(0, Array.getLength(value));
                return text(key, indexes.mapToObj(at -> Array.get(value, at)).toList());
            }
            return value instanceof Class<?> type ? type.getName() : value.toString();
        }

        /** Adds options for {@code highwater up}. */
        public Builder args(String... args) {
            this.args.addAll(List.of(args));
            return this;
        }

        /** Names the binary. The default is HIGHWATER_BIN, then the platform artifact, then PATH. */
        public Builder binary(String binary) {
            this.binary = binary;
            return this;
        }

        /**
         * Sets a token for the control API to require. The default comes from the environment. Without one, a
         * cluster with authentication or an authorizer generates its own.
         */
        public Builder token(String token) {
            this.token = token;
            return this;
        }

        /** Starts the cluster, and returns when it is ready. */
        public Cluster start() {
            // The cluster stops when its standard input closes, even if this JVM is killed.
            List<String> command = new ArrayList<>(List.of(Binary.find(binary).toString(),
                    "up", "--port=0", "--control=0", "--json", "--while-stdin", "--brokers=" + brokers));
            command.addAll(args);
            if (preset != null && !preset.isEmpty()) {
                command.add("--preset=" + preset);
            }
            if (rules != null && !rules.isEmpty()) {
                command.add("--rules=" + rules);
            }
            if (kafkaVersion != null && !kafkaVersion.isEmpty()) {
                command.add("--kafka-version=" + kafkaVersion);
            }
            String required = ControlClient.resolveToken(token);
            return ConfigFile.with(config, options -> {
                command.addAll(options);
                ClusterProcess process = new ClusterProcess(command, required);
                return new Cluster(process, process.awaitReady(), required);
            });
        }
    }
}
