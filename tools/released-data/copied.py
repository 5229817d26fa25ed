"""Record the copies of a cluster that `scenario new --from` writes, and their `what-if` results."""

import json
import tempfile
from pathlib import Path

from binary import CLIENT, PORT, archive, capture, run, running
from confluent_kafka import Consumer, TopicPartition
from interface import CONTROL, perform

SERVER = f"127.0.0.1:{PORT}"
CLUSTER = [
    "--brokers=4",
    "--controllers=3",
    "--racks=a,b,c",
    "--kafka-version=3.9",
    "--set=offsets.topic.num.partitions=2",
    "--set=offsets.topic.replication.factor=2",
]
SOURCES = {
    "live": [SERVER],
    "described": ["topics.txt", "--racks=a,b", "--kafka-version=3.6"],
}


def fill() -> None:
    """Leave a group, a partition with one replica, and one whose ISR lacks the stopped broker 4."""
    orders = {"replicas": [[1, 2, 3], [2, 3, 4]], "config": {"min.insync.replicas": 2}}
    perform("create-topic", {"topic": "orders", **orders})
    perform("create-topic", {"topic": "audit", "replicas": [[3]]})
    perform("produce", {"topic": "orders", "values": ["a"]})
    consumer = Consumer({**CLIENT, "group.id": "billing"})
    consumer.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
    consumer.close()
    perform("stop", 4)
    perform("wait", {"topic": "orders", "partition": 1, "isr": [2, 3]})


def record(binary: Path, output: Path) -> None:
    up = [str(binary), "up", "--quiet", f"--port={PORT}", f"--control={CONTROL}", *CLUSTER]
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with running(up, directory, "bootstrap"):
            fill()
            topics = run(binary, "topics", "--describe", f"--bootstrap-server={SERVER}")
            (directory / "topics.txt").write_text(topics)
            for copy, source in SOURCES.items():
                run(binary, "scenario", "new", copy, "--from", *source, directory=directory)
        for copy in SOURCES:
            result = capture(binary, f"what-if {copy}.yaml --json", directory)
            (directory / f"{copy}.json").write_text(json.dumps(result))
        row = run(binary, "what-if", "live.yaml", "--fail=3", "--row=2", directory=directory)
        (directory / "row.yaml").write_text(row)
        for schema in directory.glob("*schema*"):
            schema.unlink()
        archive(directory, output / "copied.tar.gz")
