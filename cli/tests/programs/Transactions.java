// Kafka's own client with transactions, judged by what readers see: the same stories as transactions_confluent.py, and
// under `stream` any broker may die.
//
// usage: java -cp KAFKA Transactions.java BOOTSTRAP PREFIX rules
//        java -cp KAFKA Transactions.java BOOTSTRAP PREFIX stream COUNT

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidProducerEpochException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Transactions {
    static final long PATIENCE_MS = 90_000;
    static String bootstrap;
    static String source;
    static String target;

    public static void main(String[] arguments) {
        bootstrap = arguments[0];
        source = arguments[1] + "-in";
        target = arguments[1] + (arguments[2].equals("rules") ? "-rules" : "-out");
        if (arguments[2].equals("rules")) {
            rules();
        } else {
            stream(arguments[1], Integer.parseInt(arguments[3]));
        }
        System.out.println("ok");
        System.exit(0);
    }

    static void check(boolean holds, String otherwise) {
        if (!holds) {
            System.out.println(otherwise);
            System.exit(1);
        }
    }

    /** Calls again after timeouts, as the client demands it. */
    static void untilDone(Runnable call) {
        long deadline = System.currentTimeMillis() + PATIENCE_MS;
        while (true) {
            try {
                call.run();
                return;
            } catch (TimeoutException late) {
                check(System.currentTimeMillis() < deadline, "no answer: " + late);
            }
        }
    }

    static KafkaProducer<String, String> producer(String name) {
        Map<String, Object> config = new HashMap<>();
        config.put("bootstrap.servers", bootstrap);
        config.put("retry.backoff.ms", 20);
        config.put("transaction.timeout.ms", 20_000);
        if (name != null) {
            config.put("transactional.id", name);
        }
        var made = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        if (name != null) {
            untilDone(made::initTransactions);
        }
        return made;
    }

    static KafkaConsumer<String, String> consumer(String isolation, String group) {
        Map<String, Object> config = new HashMap<>();
        config.put("bootstrap.servers", bootstrap);
        config.put("isolation.level", isolation);
        config.put("auto.offset.reset", "earliest");
        config.put("enable.auto.commit", false);
        config.put("fetch.max.wait.ms", 50);
        config.put("max.poll.records", 10);
        if (group != null) {
            config.put("group.id", group);
        }
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    /** All values from the begin to the end, at least so many, in order. */
    static List<String> read(String topic, String isolation, int least) {
        long deadline = System.currentTimeMillis() + PATIENCE_MS;
        List<String> values = new ArrayList<>();
        try (var reader = consumer(isolation, null)) {
            Set<TopicPartition> partitions = new HashSet<>();
            reader.partitionsFor(topic).forEach(p -> partitions.add(new TopicPartition(topic, p.partition())));
            reader.assign(partitions);
            reader.seekToBeginning(partitions);
            boolean ended = false;
            while (!ended || values.size() < least) {
                check(System.currentTimeMillis() < deadline, values.size() + " records, not " + least);
                reader.poll(Duration.ofMillis(100)).forEach(record -> values.add(record.value()));
                var ends = reader.endOffsets(partitions);
                ended = partitions.stream().allMatch(p -> reader.position(p) >= ends.get(p));
            }
        }
        Collections.sort(values);
        return values;
    }

    static void expect(List<String> expected, List<String> seen) {
        check(seen.equals(expected), "seen " + seen + ", not " + expected);
    }

    static void rules() {
        var first = producer("first");
        first.beginTransaction();
        first.send(new ProducerRecord<>(target, "committed"));
        first.flush();
        expect(List.of(), read(target, "read_committed", 0));
        expect(List.of("committed"), read(target, "read_uncommitted", 1));
        untilDone(first::commitTransaction);
        expect(List.of("committed"), read(target, "read_committed", 1));

        first.beginTransaction();
        first.send(new ProducerRecord<>(target, "aborted"));
        first.flush();
        untilDone(first::abortTransaction);
        // Nothing was sent in this one.
        first.beginTransaction();
        untilDone(first::abortTransaction);

        first.beginTransaction();
        first.send(new ProducerRecord<>(target, "of a zombie"));
        first.flush();
        var second = producer("first");
        second.beginTransaction();
        second.send(new ProducerRecord<>(target, "of its successor"));
        untilDone(second::commitTransaction);
        try {
            untilDone(first::commitTransaction);
            check(false, "a fenced producer has committed");
        } catch (ProducerFencedException | InvalidProducerEpochException fenced) {
            System.out.println("fenced: " + fenced.getMessage());
        }
        expect(List.of("committed", "of its successor"), read(target, "read_committed", 2));
        expect(List.of("aborted", "committed", "of a zombie", "of its successor"),
            read(target, "read_uncommitted", 4));
    }

    static void stream(String prefix, int count) {
        try (var writer = producer(null)) {
            for (int number = 0; number < count; number++) {
                writer.send(new ProducerRecord<>(source, number % 3, null, Integer.toString(number)));
            }
        }
        copy(prefix, count);
        List<String> expected = new ArrayList<>();
        for (int number = 0; number < count; number++) {
            expected.add(Integer.toString(number));
        }
        Collections.sort(expected);
        expect(expected, read(target, "read_committed", count));
        check(read(target, "read_uncommitted", count).contains("aborted on purpose"), "no aborts");
    }

    /** Reads, copies and commits, and begins again at what is committed when something failed. */
    static void copy(String prefix, int count) {
        long deadline = System.currentTimeMillis() + 2 * PATIENCE_MS;
        var reader = consumer("read_committed", prefix + "-copiers");
        reader.subscribe(List.of(source));
        var writer = producer(prefix + "-copier");
        long copied = 0;
        for (int transaction = 1; copied < count; transaction++) {
            check(System.currentTimeMillis() < deadline, copied + " of " + count + " copied");
            var records = reader.poll(Duration.ofMillis(200));
            if (records.isEmpty()) {
                continue;
            }
            try {
                if (transaction % 3 == 0) {
                    writer.beginTransaction();
                    writer.send(new ProducerRecord<>(target, "aborted on purpose"));
                    writer.flush();
                    untilDone(writer::abortTransaction);
                }
                writer.beginTransaction();
                Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
                for (ConsumerRecord<String, String> record : records) {
                    writer.send(new ProducerRecord<>(target, record.partition(), null, record.value()));
                    offsets.put(new TopicPartition(source, record.partition()),
                        new OffsetAndMetadata(record.offset() + 1));
                }
                writer.sendOffsetsToTransaction(offsets, reader.groupMetadata());
                untilDone(writer::commitTransaction);
                copied += records.count();
            } catch (KafkaException failed) {
                System.out.println("again after " + failed);
                writer = recovered(writer, prefix);
                copied = rewind(reader);
            }
            System.out.println("copied " + copied);
        }
        reader.close();
    }

    static KafkaProducer<String, String> recovered(KafkaProducer<String, String> writer, String prefix) {
        try {
            untilDone(writer::abortTransaction);
            return writer;
        } catch (KafkaException fatal) {
            System.out.println("a new producer after " + fatal);
            writer.close(Duration.ZERO);
            return producer(prefix + "-copier");
        }
    }

    /** Goes back to what is committed; tells how much that is. */
    static long rewind(KafkaConsumer<String, String> reader) {
        long[] copied = {0};
        untilDone(() -> {
            copied[0] = 0;
            Set<TopicPartition> all = new HashSet<>();
            for (int partition = 0; partition < 3; partition++) {
                all.add(new TopicPartition(source, partition));
            }
            reader.committed(all).forEach((partition, at) -> {
                long offset = at == null ? 0 : at.offset();
                // What is not assigned now begins there by itself.
                if (reader.assignment().contains(partition)) {
                    reader.seek(partition, offset);
                }
                copied[0] += offset;
            });
        });
        return copied[0];
    }
}
