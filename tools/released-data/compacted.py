"""Record a compacted log from which a tombstone was removed while broker 3 was down."""

import signal
import sys
import tempfile
import time
from pathlib import Path

from binary import PORT, archive, running
from interface import CONTROL, perform

TOPIC = {"topic": "table"}
CONFIG = {
    "cleanup.policy": "compact",
    "delete.retention.ms": 1000,
    "segment.ms": 200,
    "min.cleanable.dirty.ratio": 0,
}
# With one batch in each fetch, a copy is slow enough to be interrupted.
SETTINGS = ["--set=log.cleaner.backoff.ms=300", "--set=replica.fetch.max.bytes=1"]


def remove_tombstone() -> None:
    perform("create-topic", {**TOPIC, "replicas": [[1, 2, 3]], "config": CONFIG})
    perform("produce", {**TOPIC, "key": "deleted", "values": ["stale"]})
    for number in range(20):
        perform("produce", {**TOPIC, "key": f"key-{number}", "values": [f"kept-{number}"]})
    perform("stop", 3)
    offset = perform("produce", {**TOPIC, "key": "deleted", "tombstone": True})["offset"]
    perform("compact", {**TOPIC, "offset": offset})


def begin_copy(directory: Path) -> None:
    """Start broker 3, and return once it has copied a part of the leader's log beside its own."""
    perform("slow", {"from": 1, "to": 3, "latency_ms": 200})
    perform("start", 3)
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        segments = directory.glob("*3/**/table-0/copy/*.log")
        log = b"".join(segment.read_bytes() for segment in segments)
        if b"kept-2" in log:
            return
        time.sleep(0.05)
    sys.exit("broker 3 did not copy the log again")


def record(binary: Path, output: Path) -> None:
    up = [str(binary), "up", "--quiet", "--data=.", f"--port={PORT}", f"--control={CONTROL}"]
    for state, stop in (("missed", signal.SIGINT), ("copying", signal.SIGKILL)):
        with tempfile.TemporaryDirectory() as name:
            directory = Path(name)
            with running([*up, *SETTINGS], directory, "bootstrap", stop):
                remove_tombstone()
                if state == "copying":
                    begin_copy(directory)
            archive(directory, output / f"removal-{state}.tar.gz")
