// Shorthands for the actions of the control API.
package highwater.junit;

import java.util.List;
import java.util.Map;
import java.util.OptionalInt;
import java.util.stream.IntStream;

/**
 * Controls a cluster that was started with {@code highwater up --control}. Threads can share it.
 *
 * <p>A node is an id, or a role such as "leader:orders" or "controller". Methods that take one return its
 * id. All methods throw {@link HighwaterException} with the server's message.
 */
public class Control {
    private final String address;
    private final ControlClient client;

    /** Takes {@code HOST:PORT}, a port on loopback, or the URL that {@code up --lab} prints. */
    public Control(String address) {
        this(address, null);
    }

    /**
     * A null token means that in the URL, or else that of HIGHWATER_CONTROL_TOKEN or HIGHWATER_CONTROL_TOKEN_FILE,
     * or else the one that this user's cluster has generated.
     */
    public Control(String address, String token) {
        this.address = ControlClient.hostAndPort(address);
        String given = token != null ? token : ControlClient.tokenInUrl(address);
        client = new ControlClient(this.address, ControlClient.resolveToken(given));
    }

    /** The control API's {@code host:port}. */
    public String control() {
        return address;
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
        createTopic(new Action.CreateTopic(topic));
    }

    /** Creates a topic with options, such as its partitions or configuration. */
    public void createTopic(Action.CreateTopic options) {
        perform(options);
    }

    /** Produces one batch to partition 0 with {@code acks=all}, and returns its first offset. */
    public long produce(String topic, String... values) {
        return produce(new Action.Produce(topic).values(List.of(values)));
    }

    /** Like {@link #produce(String, String...)}, with a key. It does not choose the partition. */
    public long produceWithKey(String topic, String key, String... values) {
        return produce(new Action.Produce(topic).key(key).values(List.of(values)));
    }

    /** Produces one batch with options, such as its partition or acks, and returns its first offset. */
    public long produce(Action.Produce options) {
        return perform(options).offset();
    }

    /**
     * Waits for live leaders, and returns the values that a {@code read_committed} consumer gets from the
     * whole topic, ordered by partition and then by offset. A tombstone is null.
     */
    public List<String> consume(String topic) {
        return consume(new Action.ReadCommitted(topic));
    }

    /** Like {@link #consume(String)}, with options: one partition, or the timeout. */
    public List<String> consume(Action.ReadCommitted options) {
        return perform(options).values();
    }

    /** Reads the files of one replica, by default the leader, and with {@code tier} the remote tier. */
    public List<StoredRecord> readReplica(Action.ReadReplica options) {
        return perform(options).records();
    }

    /** The values of partition 0 only. {@link #allValues} reads the whole topic. */
    public List<String> values(String topic) {
        return values(topic, 0);
    }

    /**
     * The values in the leader's log, including uncommitted and tiered ones. A tombstone is null. It reads files,
     * and only warns on standard error if their node is down. {@link #consume(String)} shows what has survived.
     */
    public List<String> values(String topic, int partition) {
        Outcome read = perform(new Action.ReadReplica(topic).partition(partition).tier(true));
        if (read.toJson().get("warning") instanceof String warning) {
            warn(warning);
        }
        return read.values();
    }

    static void warn(Object message) {
        System.err.println("highwater: warning: " + message);
    }

    /** The values of every partition, ordered by partition and then by offset. */
    public List<String> allValues(String topic) {
        int partitions = partitions(topic).size();
        if (partitions == 0) {
            throw new HighwaterException("the cluster has no topic " + topic);
        }
        return IntStream.range(0, partitions).boxed().flatMap(partition -> values(topic, partition).stream()).toList();
    }

    /** The nodes, faults, topics and replicas, as in {@code highwater describe --json}. */
    public Map<?, ?> snapshot() {
        return snapshot(false);
    }

    /** Like {@link #snapshot()}, optionally with the internal topics. */
    public Map<?, ?> snapshot(boolean internal) {
        return (Map<?, ?>) request("GET", internal ? "/cluster?internal=true" : "/cluster", null);
    }

    /** The leader of partition 0 according to the controller, if it has one. */
    public OptionalInt leader(String topic) {
        return leader(topic, 0);
    }

    /** The partition's leader according to the controller, if it has one. */
    public OptionalInt leader(String topic, int partition) {
        List<?> partitions = partitions(topic);
        if (partition < 0 || partition >= partitions.size()) {
            throw new HighwaterException("the cluster has no partition " + topic + "-" + partition);
        }
        int leader = ((Number) ((Map<?, ?>) partitions.get(partition)).get("leader")).intValue();
        return leader < 0 ? OptionalInt.empty() : OptionalInt.of(leader);
    }

    private List<?> partitions(String topic) {
        Map<?, ?> snapshot = snapshot(topic.startsWith("__"));
        for (Object entry : (List<?>) snapshot.get("topics")) {
            if (entry instanceof Map<?, ?> known && topic.equals(known.get("name"))) {
                return (List<?>) known.get("partitions");
            }
        }
        // Only an active controller can show that a topic does not exist.
        if (!Boolean.TRUE.equals(snapshot.get("stale"))) {
            return List.of();
        }
        waitFor(new Action.Wait().controller("any"));
        return partitions(topic);
    }

    /**
     * Waits for a condition such as {@code new Action.Wait().topic("orders").notLeader(1)}. After its
     * timeout, the exception reports the last observed state.
     */
    public void waitFor(Action.Wait condition) {
        perform(condition);
    }

    /** Injects a fault into the client requests that match every filter that is set. */
    public InjectedFault clientFault(Action.ClientFault fault) {
        return new InjectedFault(this, perform(fault).faultIds().get(0));
    }

    /** Crashes a node. Written data survives in the page cache. */
    public int kill(int node) {
        return perform(new Action.Kill(node)).node();
    }

    /** Like {@link #kill(int)}, for the node with a role. */
    public int kill(String role) {
        return perform(new Action.Kill(role)).node();
    }

    /** Crashes a node and discards its unsynced writes. */
    public int powerLoss(int node) {
        return perform(new Action.PowerLoss(node)).node();
    }

    /** Like {@link #powerLoss(int)}, for the node with a role. */
    public int powerLoss(String role) {
        return perform(new Action.PowerLoss(role)).node();
    }

    /** Crashes a node and deletes all its data. */
    public int wipe(int node) {
        return perform(new Action.Wipe(node)).node();
    }

    /** Like {@link #wipe(int)}, for the node with a role. */
    public int wipe(String role) {
        return perform(new Action.Wipe(role)).node();
    }

    /** Shuts a node down cleanly. */
    public int stop(int node) {
        return perform(new Action.Stop(node)).node();
    }

    /** Like {@link #stop(int)}, for the node with a role. */
    public int stop(String role) {
        return perform(new Action.Stop(role)).node();
    }

    /** Starts a node that is down. */
    public int start(int node) {
        return perform(new Action.Start(node)).node();
    }

    /** Like {@link #start(int)}, for the node with a role. */
    public int start(String role) {
        return perform(new Action.Start(role)).node();
    }

    /** Suspends a node. Its connections stay open. */
    public int freeze(int node) {
        return perform(new Action.Freeze(node)).node();
    }

    /** Like {@link #freeze(int)}, for the node with a role. */
    public int freeze(String role) {
        return perform(new Action.Freeze(role)).node();
    }

    /** Resumes a frozen node. */
    public int thaw(int node) {
        return perform(new Action.Thaw(node)).node();
    }

    /** Like {@link #thaw(int)}, for the node with a role. */
    public int thaw(String role) {
        return perform(new Action.Thaw(role)).node();
    }

    /** Partitions a node from the other nodes, but not from clients, until {@link #heal}. */
    public int isolate(int node) {
        return perform(new Action.Isolate(node)).node();
    }

    /** Like {@link #isolate(int)}, for the node with a role. */
    public int isolate(String role) {
        return perform(new Action.Isolate(role)).node();
    }

    /** Moves leadership, by default to the next in-sync replica, and returns the new leader. */
    public int moveLeader(Action.MoveLeader options) {
        return perform(options).node();
    }

    /** Loses a partition's last records through an unclean election, and returns them. */
    public List<StoredRecord> loseRecords(Action.LoseRecords options) {
        return perform(options).records();
    }

    /** Restarts the brokers cleanly, one at a time. */
    public void rollingRestart() {
        perform(new Action.RollingRestart());
    }

    /** Removes all network and client faults. */
    public void heal() {
        perform(new Action.Heal());
    }

    /** Removes all faults, starts all nodes, and deletes all topics and groups. */
    public void reset() {
        perform(new Action.Reset());
    }
}
