"""Record logs with manifests: one replica that was repaired, and one that has no other to copy."""

import sys
import tempfile
import time
from pathlib import Path

from binary import PORT, archive, running
from interface import CONTROL, perform
from tiered import DAY_MS, FIRST_TIMESTAMP

REPLICAS = {"repaired": [1, 2, 3], "sole": [1]}
# Each segment gets two records.
CONFIG = {"retention.ms": -1, "segment.ms": 3 * DAY_MS // 2, "min.insync.replicas": 1}


def fill(topic: str) -> None:
    perform("create-topic", {"topic": topic, "replicas": [REPLICAS[topic]], "config": CONFIG})
    for offset in range(7):
        record = {"values": [f"{topic}-{offset}"], "timestamp": FIRST_TIMESTAMP + offset * DAY_MS}
        perform("produce", {"topic": topic, **record, "offset": offset})
    perform("delete-records", {"topic": topic, "before": 1})


def corrupt(directory: Path, node: int, topic: str) -> None:
    """Change the value at offset 3, which is in a closed segment."""
    segment = directory / f"node{node}/data/{topic}-0/{2:020}.log"
    value = f"{topic}-3".encode()
    segment.write_bytes(segment.read_bytes().replace(value, value.upper()))


def await_repair(directory: Path) -> None:
    deadline = time.monotonic() + 120
    while not any(directory.glob("node3/data/repaired-0/*.stray")):
        if time.monotonic() > deadline:
            sys.exit("broker 3 did not repair its log")
        time.sleep(0.05)
    perform("wait", {"topic": "repaired", "isr": [1, 2, 3], "leader": "any"})


def record(binary: Path, output: Path) -> None:
    up = [str(binary), "up", "--quiet", "--data=.", f"--port={PORT}", f"--control={CONTROL}"]
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with running(up, directory, "bootstrap"):
            for topic in REPLICAS:
                fill(topic)
        corrupt(directory, 3, "repaired")
        corrupt(directory, 1, "sole")
        with running(up, directory, "bootstrap"):
            await_repair(directory)
        archive(directory, output / "repaired.tar.gz")
