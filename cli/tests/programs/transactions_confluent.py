"""librdkafka's Python client with transactions, judged by what readers see.

usage: transactions_confluent.py BOOTSTRAP PREFIX rules
       transactions_confluent.py BOOTSTRAP PREFIX stream COUNT

`rules`: commits, aborts, what is open, and a producer that another one has fenced. `stream`: copies COUNT records
from one topic to another in transactions, with the offsets it has read to in them and some aborted on purpose, and
prints `copied N` after each. Then every record is there once. Who starts this has made the topics: PREFIX-rules,
PREFIX-in and PREFIX-out.

No broker may die under `stream` here: when the group's coordinator does, librdkafka 2.16 can stay in
send_offsets_to_transaction for ever, whatever its time limit, with no request open at any broker.
"""
import sys
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

BOOTSTRAP, PREFIX, STORY = sys.argv[1:4]
SOURCE, TARGET = f"{PREFIX}-in", f"{PREFIX}-{'rules' if STORY == 'rules' else 'out'}"
PATIENCE_S = 90


def until_done(call):
    """Calls again while the client says that this may help."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            return call()
        except KafkaException as error:
            if not error.args[0].retriable() or time.monotonic() > deadline:
                raise
            time.sleep(0.05)


def producer(name):
    made = Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": name, "linger.ms": 1,
                     "retry.backoff.ms": 20, "transaction.timeout.ms": 20_000})
    until_done(made.init_transactions)
    return made


def consumer(isolation, group="unused"):
    return Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": group, "isolation.level": isolation,
                     "enable.auto.commit": False, "auto.offset.reset": "earliest",
                     "enable.partition.eof": True, "fetch.wait.max.ms": 50})


def read(topic, isolation, least=0):
    """All values from the begin to the end, at least so many."""
    reader = consumer(isolation)
    partitions = len(reader.list_topics(topic, timeout=PATIENCE_S).topics[topic].partitions)
    reader.assign([TopicPartition(topic, p, 0) for p in range(partitions)])
    values, ended, deadline = [], set(), time.monotonic() + PATIENCE_S
    while len(ended) < partitions or len(values) < least:
        assert time.monotonic() < deadline, f"{len(values)} records of {topic}, not {least}"
        message = reader.poll(1)
        if message is None:
            continue
        if message.error() is None:
            values.append(message.value().decode())
            ended.discard(message.partition())
        elif message.error().code() == KafkaError._PARTITION_EOF:
            ended.add(message.partition())
    reader.close()
    return sorted(values)


def rules():
    first = producer("first")
    first.begin_transaction()
    first.produce(TARGET, b"committed")
    first.flush(PATIENCE_S)
    assert read(TARGET, "read_committed") == [], "nothing counts before the commit"
    assert read(TARGET, "read_uncommitted", 1) == ["committed"]
    until_done(first.commit_transaction)
    assert read(TARGET, "read_committed", 1) == ["committed"]

    first.begin_transaction()
    first.produce(TARGET, b"aborted")
    first.flush(PATIENCE_S)
    until_done(first.abort_transaction)

    first.begin_transaction()
    first.produce(TARGET, b"of a zombie")
    first.flush(PATIENCE_S)
    second = producer("first")
    second.begin_transaction()
    second.produce(TARGET, b"of its successor")
    until_done(second.commit_transaction)
    try:
        until_done(first.commit_transaction)
        raise AssertionError("a fenced producer has committed")
    except KafkaException as error:
        assert error.args[0].code() in (KafkaError._FENCED, KafkaError.PRODUCER_FENCED,
                                        KafkaError.INVALID_PRODUCER_EPOCH), error
    assert read(TARGET, "read_committed", 2) == ["committed", "of its successor"]
    everything = ["aborted", "committed", "of a zombie", "of its successor"]
    assert read(TARGET, "read_uncommitted", 4) == everything


def feed(count):
    writer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})
    for number in range(count):
        writer.produce(SOURCE, str(number).encode(), partition=number % 3)
    assert writer.flush(PATIENCE_S) == 0


class Copier:
    """Reads, copies and commits, and begins again at what is committed when something failed."""

    def __init__(self):
        self.reader = consumer("read_committed", f"{PREFIX}-copiers")
        self.reader.subscribe([SOURCE])
        self.writer = producer(f"{PREFIX}-copier")
        self.transactions = 0

    def copy(self, messages):
        self.transactions += 1
        if self.transactions % 3 == 0:
            self.writer.begin_transaction()
            self.writer.produce(TARGET, b"aborted on purpose")
            self.writer.flush(PATIENCE_S)
            until_done(self.writer.abort_transaction)
        self.writer.begin_transaction()
        for message in messages:
            self.writer.produce(TARGET, message.value(), partition=message.partition())
        after = {message.partition(): message.offset() + 1 for message in messages}
        offsets = [TopicPartition(SOURCE, partition, offset) for partition, offset in after.items()]
        members = self.reader.consumer_group_metadata()
        until_done(lambda: self.writer.send_offsets_to_transaction(offsets, members))
        until_done(self.writer.commit_transaction)

    def recover(self, error):
        print(f"again after {error}", flush=True)
        if error.args[0].txn_requires_abort():
            until_done(self.writer.abort_transaction)
        else:
            self.writer = producer(f"{PREFIX}-copier")
        # What is not assigned now begins there by itself.
        assigned = {at.partition for at in self.reader.assignment()}
        for at in self.committed():
            if at.partition in assigned:
                self.reader.seek(at)

    def committed(self):
        asked = [TopicPartition(SOURCE, partition) for partition in range(3)]
        found = until_done(lambda: self.reader.committed(asked, timeout=10))
        return [TopicPartition(at.topic, at.partition, max(at.offset, 0)) for at in found]

    def run(self, count):
        deadline, copied = time.monotonic() + 2 * PATIENCE_S, 0
        while copied < count:
            assert time.monotonic() < deadline, f"{copied} of {count} copied"
            messages = self.reader.consume(10, timeout=0.2)
            messages = [message for message in messages if message.error() is None]
            if not messages:
                continue
            try:
                self.copy(messages)
                copied += len(messages)
            except KafkaException as error:
                self.recover(error)
                copied = sum(at.offset for at in self.committed())
            print(f"copied {copied}", flush=True)
        self.reader.close()


def stream(count):
    feed(count)
    Copier().run(count)
    seen = read(TARGET, "read_committed", count)
    assert seen == sorted(str(number) for number in range(count)), f"{len(seen)} of {count}: {seen}"
    assert "aborted on purpose" in read(TARGET, "read_uncommitted", count)


{"rules": rules, "stream": lambda: stream(int(sys.argv[4]))}[STORY]()
print("ok")
