// The public face of a running cluster.
package highwater.junit;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.OptionalInt;

/**
 * A cluster in a child process, on free ports. It runs until {@link #close} or the death of this JVM.
 *
 * <p>{@link Highwater} manages one for a test; {@link #builder} starts one anywhere else. Threads can
 * share it. Methods throw {@link HighwaterException} with the server's message.
 */
public final class Cluster implements AutoCloseable {
    private final ClusterProcess process;
    private final String bootstrap;
    private final String control;
    private final ControlClient client;

    private Cluster(List<String> command, String token) {
        process = new ClusterProcess(command, token);
        Map<?, ?> ready = process.awaitReady();
        bootstrap = (String) ready.get("bootstrap");
        control = (String) ready.get("control");
        client = new ControlClient(control, token);
    }

    /** The options of a new cluster, by default three brokers with short timeouts. */
    public static Builder builder() {
        return new Builder();
    }

    static Cluster start(Highwater options) {
        Builder builder = builder().brokers(options.brokers()).preset(options.preset()).args(options.args());
        for (String setting : options.config()) {
            builder.args("--set=" + setting);
        }
        return builder.start();
    }

    /** The value for a client's {@code bootstrap.servers}. */
    public String bootstrap() {
        return bootstrap;
    }

    /** The control API's {@code host:port}. */
    public String control() {
        return control;
    }

    /** The log so far: warnings, elections, ISR changes and truncations. It remains after {@link #close}. */
    public String log() {
        return process.log();
    }

    /** Performs any action, such as {@code new Action.Isolate("leader:orders")}. */
    public Outcome perform(Action action) {
        return new Outcome((Map<?, ?>) request("POST", "/actions", action.toJson()));
    }

    /**
     * Sends any request to the control API; see {@code GET /openapi.json}. The body may be null. JSON is
     * represented by Map, List, String, Long, Double, Boolean and null.
     */
    public Object request(String method, String path, Object body) {
        return client.request(method, path, body);
    }

    /** Creates a topic of one partition with up to three replicas, and waits for its leader. */
    public void createTopic(String topic) {
        perform(new Action.CreateTopic(topic));
    }

    /** Produces one batch to partition 0 with {@code acks=all}, and returns its first offset. */
    public long produce(String topic, String... values) {
        return perform(new Action.Produce(topic).values(List.of(values))).offset();
    }

    /** The values in the leader's log of partition 0, including uncommitted ones. */
    public List<String> values(String topic) {
        return perform(new Action.ReadReplica(topic)).values();
    }

    /** The leader of partition 0 according to the controller, if it has one. */
    public OptionalInt leader(String topic) {
        String path = topic.startsWith("__") ? "/cluster?internal=true" : "/cluster";
        Map<?, ?> snapshot = (Map<?, ?>) request("GET", path, null);
        for (Object entry : (List<?>) snapshot.get("topics")) {
            if (entry instanceof Map<?, ?> known && topic.equals(known.get("name"))) {
                Map<?, ?> partition = (Map<?, ?>) ((List<?>) known.get("partitions")).get(0);
                int leader = ((Number) partition.get("leader")).intValue();
                return leader < 0 ? OptionalInt.empty() : OptionalInt.of(leader);
            }
        }
        throw new HighwaterException("the cluster has no partition " + topic + "-0");
    }

    /** Crashes a node, and returns its id. Written data survives in the page cache. */
    public int kill(int node) {
        return perform(new Action.Kill(node)).node();
    }

    /** Crashes the node with a role, such as "leader:orders" or "controller", and returns its id. */
    public int kill(String role) {
        return perform(new Action.Kill(role)).node();
    }

    /** Starts a node that is down, and returns its id. */
    public int start(int node) {
        return perform(new Action.Start(node)).node();
    }

    /** Starts the node with a role, and returns its id. */
    public int start(String role) {
        return perform(new Action.Start(role)).node();
    }

    /** Removes all network and client faults. */
    public void heal() {
        perform(new Action.Heal());
    }

    /** Removes all faults, starts all nodes, and deletes all topics and groups. */
    public void reset() {
        perform(new Action.Reset());
    }

    /** Stops the cluster and deletes its data. Later calls do nothing. */
    @Override
    public void close() {
        process.stop();
    }

    /** The options of {@link Highwater}, and those that do not belong in an annotation. */
    public static final class Builder {
        private final List<String> args = new ArrayList<>();
        private int brokers = 3;
        private String preset = "fast";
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

        /** Adds a broker setting, which overrides the preset. */
        public Builder config(String key, Object value) {
            return args("--set=" + key + "=" + value);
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

        /** Sets a token for the control API to require. The default comes from the environment. */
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
            return new Cluster(command, ControlClient.resolveToken(token));
        }
    }
}
