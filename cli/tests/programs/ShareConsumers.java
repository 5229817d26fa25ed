// Checks share groups (KIP-932) with Kafka's KafkaShareConsumer. The last line of output is `ok`.
//
// usage: java -cp KAFKA ShareConsumers.java BOOTSTRAP rules
//        java -cp KAFKA ShareConsumers.java BOOTSTRAP failover PAUSES
//
// The brokers must allow a lock duration of three seconds.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.Function;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.InvalidRecordStateException;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.IntegerSerializer;

public class ShareConsumers {
    static final Duration TIMEOUT = Duration.ofSeconds(90);
    static final Duration POLL = Duration.ofMillis(100);
    static final String LOCK_DURATION = "share.record.lock.duration.ms";
    static final Duration SHORT_LOCK = Duration.ofSeconds(3);
    static final int BATCH_RECORDS = 10;
    static final Map<String, Object> EXPLICIT = Map.of("share.acknowledgement.mode", "explicit");

    static String bootstrap;
    static Admin admin;

    public static void main(String[] arguments) {
        bootstrap = arguments[0];
        admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
        try {
            if (arguments[1].equals("rules")) {
                rules();
            } else {
                failover(Integer.parseInt(arguments[2]));
            }
        } catch (Exception | AssertionError failure) {
            failure.printStackTrace();
            System.exit(1);
        }
        System.out.println("ok");
        System.exit(0);
    }

    static void rules() throws Exception {
        implicitAcknowledgement();
        explicitAcknowledgement();
        acquireMode("batch_optimized", BATCH_RECORDS);
        acquireMode("record_limit", 3);
        readCommitted();
        renewal();
        lockExpiry();
        severalMembers();
    }

    /** A topic, and the share group of the same name that reads it from the beginning. */
    record Queue(String name, int partitions) {
        static Queue create(String name, int partitions, Map<String, String> configs) throws Exception {
            admin.createTopics(List.of(new NewTopic(name, Optional.of(partitions), Optional.empty()))).all().get();
            var all = new HashMap<>(configs);
            all.put("share.auto.offset.reset", "earliest");
            var changes = all.entrySet().stream()
                .map(entry -> new ConfigEntry(entry.getKey(), entry.getValue()))
                .map(entry -> new AlterConfigOp(entry, AlterConfigOp.OpType.SET))
                .toList();
            var group = new ConfigResource(ConfigResource.Type.GROUP, name);
            admin.incrementalAlterConfigs(Map.of(group, changes)).all().get();
            return new Queue(name, partitions);
        }

        /** Produces the values from 0 to {@code count - 1}, in batches that alternate between the partitions. */
        Queue fill(int count) throws Exception {
            try (var producer = producer(Map.of())) {
                for (int first = 0; first < count; first += BATCH_RECORDS) {
                    send(producer, first, Math.min(count, first + BATCH_RECORDS));
                }
            }
            return this;
        }

        void send(KafkaProducer<Integer, Integer> producer, int first, int end) throws Exception {
            Future<?> last = null;
            for (int value = first; value < end; value++) {
                last = producer.send(new ProducerRecord<>(name, first / BATCH_RECORDS % partitions, null, value));
            }
            producer.flush();
            last.get();
        }

        KafkaShareConsumer<Integer, Integer> join(Map<String, Object> overrides) {
            var config = new HashMap<>(overrides);
            config.putAll(Map.of("bootstrap.servers", bootstrap, "group.id", name, "fetch.max.wait.ms", 100));
            var member = new KafkaShareConsumer<>(config, new IntegerDeserializer(), new IntegerDeserializer());
            member.subscribe(List.of(name));
            return member;
        }

        /** Whether the share coordinator has stored every record as accepted or archived. */
        boolean isDrained() throws InterruptedException, ExecutionException {
            var request = Map.of(name, new ListShareGroupOffsetsSpec());
            var offsets = admin.listShareGroupOffsets(request).partitionsToOffsetInfo(name).get().values();
            return offsets.size() == partitions
                && offsets.stream().allMatch(offset -> offset != null && offset.lag().equals(Optional.of(0L)));
        }

        /**
         * Polls until the group has no lag, and returns the delivery counts of each value. A record for which
         * {@code decide} returns null is left to implicit acknowledgement.
         */
        Map<Integer, List<Integer>> drain(
            KafkaShareConsumer<Integer, Integer> member,
            Function<ConsumerRecord<Integer, Integer>, AcknowledgeType> decide
        ) throws Exception {
            var deliveries = new TreeMap<Integer, List<Integer>>();
            until(name + " has no lag", () -> {
                var records = member.poll(POLL);
                for (var record : records) {
                    deliveries.computeIfAbsent(record.value(), value -> new ArrayList<>()).add(deliveryCount(record));
                    Optional.ofNullable(decide.apply(record)).ifPresent(type -> member.acknowledge(record, type));
                }
                return records.isEmpty() && isDrained();
            });
            return deliveries;
        }
    }

    static KafkaProducer<Integer, Integer> producer(Map<String, Object> overrides) {
        var config = new HashMap<>(overrides);
        // Only a flush ends a batch.
        config.putAll(Map.of("bootstrap.servers", bootstrap, "linger.ms", 60_000));
        return new KafkaProducer<>(config, new IntegerSerializer(), new IntegerSerializer());
    }

    static void expect(String what, Object expected, Object actual) {
        if (!expected.equals(actual)) {
            throw new AssertionError(what + ": expected " + expected + ", but got " + actual);
        }
    }

    static void until(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + TIMEOUT.toNanos();
        while (!condition.call()) {
            if (System.nanoTime() - deadline > 0) {
                throw new AssertionError("timed out waiting until " + what);
            }
        }
    }

    static int deliveryCount(ConsumerRecord<Integer, Integer> record) {
        return record.deliveryCount().orElseThrow();
    }

    /** The deliveries of a range of values that are each delivered once. */
    static Map<Integer, List<Integer>> once(int first, int end) {
        var deliveries = new TreeMap<Integer, List<Integer>>();
        for (int value = first; value < end; value++) {
            deliveries.put(value, List.of(1));
        }
        return deliveries;
    }

    static List<ConsumerRecord<Integer, Integer>> acquire(KafkaShareConsumer<Integer, Integer> member) throws Exception {
        var records = new ArrayList<ConsumerRecord<Integer, Integer>>();
        until("records are delivered", () -> {
            member.poll(POLL).forEach(records::add);
            return !records.isEmpty();
        });
        return records;
    }

    /** Acknowledges records of one partition, and returns the broker's error. */
    static Optional<KafkaException> commit(
        KafkaShareConsumer<Integer, Integer> member, List<ConsumerRecord<Integer, Integer>> records, AcknowledgeType type
    ) {
        records.forEach(record -> member.acknowledge(record, type));
        var results = member.commitSync(TIMEOUT);
        expect("acknowledged partitions", 1, results.size());
        return results.values().iterator().next();
    }

    static void implicitAcknowledgement() throws Exception {
        var queue = Queue.create("implicit", 3, Map.of()).fill(90);
        try (var member = queue.join(Map.of())) {
            expect("implicit acknowledgement", once(0, 90), queue.drain(member, record -> null));
        }
    }

    static void explicitAcknowledgement() throws Exception {
        var queue = Queue.create("explicit", 3, Map.of("share.delivery.count.limit", "3")).fill(30);
        var expected = once(0, 30);
        expected.put(4, List.of(1, 2));
        expected.put(15, List.of(1, 2, 3));
        try (var member = queue.join(EXPLICIT)) {
            expect("explicit acknowledgement", expected, queue.drain(member, record -> switch (record.value()) {
                case 4 -> deliveryCount(record) == 1 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                case 15 -> AcknowledgeType.RELEASE;
                case 26 -> AcknowledgeType.REJECT;
                default -> AcknowledgeType.ACCEPT;
            }));
        }
    }

    static void acquireMode(String mode, int acquired) throws Exception {
        var queue = Queue.create(mode, 1, Map.of()).fill(30);
        try (var member = queue.join(Map.of("share.acquire.mode", mode, "max.poll.records", 3))) {
            expect("records of the first poll in " + mode, acquired, acquire(member).size());
            expect("the rest in " + mode, once(acquired, 30), queue.drain(member, record -> null));
        }
    }

    static void readCommitted() throws Exception {
        var queue = Queue.create("committed", 1, Map.of("share.isolation.level", "read_committed"));
        try (var producer = producer(Map.of("transactional.id", "sharing")); var member = queue.join(Map.of())) {
            producer.initTransactions();
            producer.beginTransaction();
            queue.send(producer, 100, 110);
            producer.abortTransaction();
            producer.beginTransaction();
            queue.send(producer, 0, 10);
            producer.commitTransaction();
            producer.beginTransaction();
            queue.send(producer, 10, 20);
            var committed = acquire(member).stream().map(ConsumerRecord::value).toList();
            expect("records before the open transaction", List.copyOf(once(0, 10).keySet()), committed);
            expect("records of the open transaction", 0, member.poll(Duration.ofSeconds(1)).count());
            producer.commitTransaction();
            expect("records after its commit", once(10, 20), queue.drain(member, record -> null));
        }
    }

    /** A member that renews its lock can accept the record after the original lock would have expired. */
    static void renewal() throws Exception {
        var queue = Queue.create("renewal", 1, Map.of(LOCK_DURATION, Long.toString(SHORT_LOCK.toMillis()))).fill(1);
        try (var member = queue.join(EXPLICIT)) {
            var records = acquire(member);
            expect("the lock duration", Optional.of((int) SHORT_LOCK.toMillis()), member.acquisitionLockTimeoutMs());
            for (int round = 0; round < 15; round++) {
                expect("the renewal's error", Optional.empty(), commit(member, records, AcknowledgeType.RENEW));
                records = acquire(member);
                expect("the renewed record's delivery count", 1, deliveryCount(records.get(0)));
                Thread.sleep(SHORT_LOCK.toMillis() / 10);
            }
            expect("the acceptance's error", Optional.empty(), commit(member, records, AcknowledgeType.ACCEPT));
            expect("deliveries after the acceptance", Map.of(), queue.drain(member, record -> AcknowledgeType.ACCEPT));
        }
    }

    static void lockExpiry() throws Exception {
        var queue = Queue.create("expiry", 1, Map.of(LOCK_DURATION, Long.toString(SHORT_LOCK.toMillis()))).fill(1);
        try (var slow = queue.join(EXPLICIT); var other = queue.join(EXPLICIT)) {
            var expired = acquire(slow);
            var records = acquire(other);
            expect("the delivery count after expiry", 2, deliveryCount(records.get(0)));
            var error = commit(slow, expired, AcknowledgeType.ACCEPT).map(Object::getClass);
            expect("the late acceptance's error", Optional.of(InvalidRecordStateException.class), error);
            expect("the holder's error", Optional.empty(), commit(other, records, AcknowledgeType.ACCEPT));
        }
    }

    /** Four members hold records of two partitions at the same time, and no record reaches two of them. */
    static void severalMembers() throws Exception {
        int count = 400;
        var queue = Queue.create("several", 2, Map.of(LOCK_DURATION, "60000")).fill(count);
        var deliveries = new ConcurrentHashMap<Integer, List<Integer>>();
        var tasks = new ArrayList<Callable<Void>>();
        for (int index = 0; index < 4; index++) {
            var member = queue.join(Map.of("share.acquire.mode", "record_limit", "max.poll.records", 7));
            for (var record : acquire(member)) {
                expect("earlier deliveries", true, deliveries.put(record.value(), List.of(deliveryCount(record))) == null);
            }
            tasks.add(() -> {
                try (member) {
                    queue.drain(member, record -> null).forEach((value, counts) ->
                        expect("earlier deliveries of " + value, true, deliveries.put(value, counts) == null));
                }
                return null;
            });
        }
        for (var task : Executors.newCachedThreadPool().invokeAll(tasks)) {
            task.get();
        }
        expect("several members", once(0, count), new TreeMap<>(deliveries));
    }

    /**
     * Consumes the topic `failover`. At each pause it holds records, prints `paused` and waits for a line on stdin, so
     * that the caller can inject a fault. Every record must be delivered, and none after its acceptance was confirmed.
     */
    static void failover(int pauses) throws Exception {
        int stride = 150;
        int count = stride * (pauses + 1);
        var queue = Queue.create("failover", 1, Map.of()).fill(count);
        var stdin = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var config = new HashMap<>(EXPLICIT);
        config.putAll(Map.of("share.acquire.mode", "record_limit", "max.poll.records", 7));
        Set<Integer> delivered = new HashSet<>();
        Set<Integer> confirmed = new HashSet<>();
        int redelivered = 0;
        int nextPause = stride;
        try (var member = queue.join(config)) {
            while (delivered.size() < count) {
                var records = acquire(member);
                for (var record : records) {
                    expect("a confirmed acceptance of delivered " + record.value(), false, confirmed.contains(record.value()));
                    redelivered += delivered.add(record.value()) ? 0 : 1;
                }
                if (nextPause < count && delivered.size() >= nextPause) {
                    nextPause += stride;
                    System.out.println("paused");
                    expect("the caller resumes", true, stdin.readLine() != null);
                }
                // The oldest record stays unfinished for a while, so the stored state has more than a start offset.
                var released = records.size() > 1 && deliveryCount(records.get(0)) == 1 ? records.get(0) : null;
                records.forEach(record ->
                    member.acknowledge(record, record == released ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT));
                var results = member.commitSync(TIMEOUT);
                if (results.size() == 1 && results.values().iterator().next().isEmpty()) {
                    records.stream().filter(record -> record != released).forEach(record -> confirmed.add(record.value()));
                } else {
                    System.out.println("not confirmed: " + results);
                }
            }
            for (int value : queue.drain(member, record -> AcknowledgeType.ACCEPT).keySet()) {
                expect("a confirmed acceptance of delivered " + value, false, confirmed.contains(value));
            }
        }
        expect("delivered values", once(0, count).keySet(), delivered);
        expect("most acceptances were confirmed", true, confirmed.size() > count * 3 / 4);
        System.out.println(count + " delivered, " + confirmed.size() + " confirmed, " + redelivered + " delivered again");
    }
}
