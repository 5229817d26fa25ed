"""Record sole replicas on a broker with a tier, whose files the test damages before it opens them."""

import sys
import tempfile
import time
from pathlib import Path

from binary import archive, running
from interface import perform
from tiered import CONFIG, DAY_MS, FIRST_TIMESTAMP, move_to_tier, up_command

TOPICS = ["copied", "offloaded", "plain", "repaired"]


def produce(offsets: range) -> None:
    for topic in TOPICS:
        perform("wait", {"topic": topic, "leader": 1})
        for offset in offsets:
            record = {
                "values": [f"{topic}-{offset}"],
                "timestamp": FIRST_TIMESTAMP + offset * DAY_MS,
            }
            perform("produce", {"topic": topic, **record, "offset": offset})


def await_copy(directory: Path, topic: str, base: int) -> None:
    """A broker checkpoints the segments that the tier has before it copies the next one."""
    deadline = time.monotonic() + 60
    while not any(directory.glob(f"remote-storage/{topic}-*/0/{base:020}-*[0-9]")):
        if time.monotonic() > deadline:
            sys.exit("the leader did not copy the segment")
        time.sleep(0.05)


def record(binary: Path, output: Path) -> None:
    """Write segments of two records. The restart begins a new leader epoch at offset 3."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with running(up_command(binary), directory, "bootstrap"):
            for topic in TOPICS:
                own = {"segment.ms": 3 * DAY_MS // 2, "remote.storage.enable": topic != "plain"}
                config = {**CONFIG, **own}
                perform("create-topic", {"topic": topic, "replicas": [[1]], "config": config})
            produce(range(3))
        with running(up_command(binary), directory, "bootstrap"):
            produce(range(3, 7))
            move_to_tier("offloaded", 7, [1])
            for topic in ("copied", "repaired"):
                await_copy(directory, topic, 4)
        # The next start sets the copied segments aside as `.stray` files.
        (directory / f"node1/data/repaired-0/{2:020}.log").write_text("")
        with running(up_command(binary), directory, "bootstrap"):
            perform("wait", {"topic": "repaired", "leader": 1, "high_watermark": 7})
        archive(directory, output / "tiered-checkpoints.tar.gz")
