#!/usr/bin/env python3
"""Record the data and the files that a released binary stores.

Usage: record.py HIGHWATER_BINARY OUTPUT_DIRECTORY (see testdata/README.md)
`cli/tests/released` asserts the values that are written here.
"""

import signal
import sys
import tempfile
import time
from contextlib import AbstractContextManager
from pathlib import Path

import checkpoints
import compacted
import copied
import finding
import inputs
import interface
import model_check
import repaired
import secured
import stand_in
import tiered
from binary import CLIENT, PORT, archive, running
from confluent_kafka import Consumer, Producer, TopicPartition, admin

SETTINGS = [
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "metadata.log.max.record.bytes.between.snapshots=1024",
]


def cluster(binary: Path, directory: Path, stop: signal.Signals) -> AbstractContextManager[str]:
    command = [str(binary), "up", "--quiet", "--data=.", f"--port={PORT}"]
    command += [f"--control={interface.CONTROL}"]
    command += [f"--set={setting}" for setting in SETTINGS]
    return running(command, directory, "bootstrap", stop)


def create_topics_and_configs() -> None:
    client = admin.AdminClient(CLIENT)
    config = {"retention.ms": "-1", "min.insync.replicas": "2", "index.interval.bytes": "100"}
    topics = [admin.NewTopic(name, 1, 3, config=config) for name in ("orders", "transfers", "jobs")]
    for future in client.create_topics(topics).values():
        future.result()
    entry = admin.ConfigEntry(
        "message.max.bytes", "777777", incremental_operation=admin.AlterConfigOpType.SET
    )
    resource = admin.ConfigResource("broker", "1", incremental_configs=[entry])
    client.incremental_alter_configs([resource])[resource].result()


def produce_orders(numbers: range) -> None:
    producer = Producer({**CLIENT, "enable.idempotence": True})
    for number in numbers:
        producer.produce("orders", f"order-{number}".encode())
        producer.flush()


def commit_offset(protocol: str, offset: int) -> None:
    group = {"group.id": f"{protocol}-group", "group.protocol": protocol}
    offsets = {"auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({**CLIENT, **group, **offsets})
    consumer.subscribe(["orders"])
    if consumer.poll(60) is None:
        sys.exit(f"the {protocol} group received nothing")
    consumer.commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)
    consumer.close()


def run_transaction(outcome: str) -> None:
    producer = Producer({**CLIENT, "transactional.id": outcome})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("transfers", outcome.encode())
    producer.flush()
    if outcome == "committed":
        producer.commit_transaction()
    elif outcome == "aborted":
        producer.abort_transaction()
    # Markers are written after EndTxn returns; the pause keeps their offsets predictable.
    time.sleep(1)


def create_share_group() -> None:
    config = {"share.auto.offset.reset": "earliest"}
    interface.perform("set-group-config", {"group": "workers", "config": config})
    interface.perform("produce", {"topic": "jobs", "values": list("abcdef")})


def process_jobs(consumer: str, outcomes: dict[int, str]) -> None:
    """Acquire the records at these offsets, and acknowledge each with its type."""
    member = {"topic": "jobs", "group": "workers", "consumer": consumer}
    interface.perform("share-fetch", {**member, **interface.WAIT, "max_records": len(outcomes)})
    for offset, outcome in outcomes.items():
        acknowledgement = {"offsets": [offset], "acknowledge_type": outcome}
        interface.perform("share-acknowledge", {**member, **acknowledgement})


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    binary, output = (Path(argument).resolve() for argument in sys.argv[1:])
    output.mkdir(parents=True, exist_ok=True)
    interface.record_trace(binary, output)
    interface.record_files(binary, output)
    interface.record_lab(binary, output)
    for part in (secured, compacted, repaired, stand_in, tiered, checkpoints):
        part.record(binary, output)
    for part in (copied, model_check, finding, inputs):
        part.record(binary, output)
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with cluster(binary, directory, signal.SIGINT):
            create_topics_and_configs()
            interface.send(interface.CONTROL, "POST /journal", {})
            produce_orders(range(10))
            commit_offset("classic", 3)
            commit_offset("consumer", 7)
            run_transaction("committed")
            run_transaction("aborted")
            create_share_group()
            process_jobs("A", {0: "accept", 1: "release", 2: "accept", 3: "reject"})
            (output / "journal.json").write_text(interface.send(interface.CONTROL, "GET /journal"))
        archive(directory, output / "clean-stop.tar.gz")
        with cluster(binary, directory, signal.SIGKILL):
            produce_orders(range(10, 20))
            commit_offset("classic", 15)
            process_jobs("B", {1: "accept", 4: "release"})
            run_transaction("open")
        archive(directory, output / "crash.tar.gz")


if __name__ == "__main__":
    main()
