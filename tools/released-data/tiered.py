"""Record logs whose older records are only in the remote tier."""

import signal
import sys
import tempfile
import time
from pathlib import Path

from binary import PORT, archive, running
from interface import CONTROL, perform

SETTINGS = [
    "remote.log.storage.system.enable=true",
    "remote.log.manager.task.interval.ms=100",
    "transaction.state.log.num.partitions=1",
]
CONFIG: dict[str, object] = {
    "remote.storage.enable": True,
    # The fixture ages, so only the test may let records expire.
    "retention.ms": -1,
    "index.interval.bytes": 1,
    "file.delete.delay.ms": 0,
}
FIRST_TIMESTAMP = 1_700_000_000_000
DAY_MS = 86_400_000


def create(topic: str, config: dict[str, object]) -> None:
    perform("create-topic", {"topic": topic, "replicas": [[1, 2]], "config": CONFIG | config})


def set_config(topic: str, key: str, value: int) -> None:
    perform("set-config", {"topic": topic, "config": {key: value}})
    # No condition shows that every broker has applied it.
    time.sleep(1)


def move_to_tier(topic: str, end: int, nodes: list[int]) -> None:
    set_config(topic, "local.retention.ms", 1)
    for node in nodes:
        perform("wait", {"topic": topic, "node": node, "local_log_start": end})
    set_config(topic, "local.retention.ms", -2)


def write_diverged() -> None:
    """Leave overlapping segments. An unclean election abandoned all but one record of the first."""
    topic = {"topic": "diverged"}
    create("diverged", {"min.insync.replicas": 1})
    perform("produce", {**topic, "values": ["shared"]})
    perform("stop", 2)
    perform("produce", {**topic, "values": [f"abandoned-{number}" for number in (1, 2, 3)]})
    move_to_tier("diverged", 4, [1])
    perform("cut", {"from": 1, "to": 2, "plane": "data"})
    perform("start", 2)
    perform("wait", {"live": [1, 2, 3]})
    perform("stop", 1)
    perform("wait", {**topic, "leader": "none"})
    perform("elect", {**topic, "unclean": True})
    perform("wait", {**topic, "leader": 2})
    move_to_tier("diverged", 1, [2])
    perform("produce", {**topic, "values": ["kept-1", "kept-2"], "offset": 1})
    move_to_tier("diverged", 3, [2])
    perform("heal", {})
    perform("start", 1)
    perform("wait", {**topic, "isr": [1, 2]})


def produce_orders(offsets: range) -> None:
    for offset in offsets:
        record = {"key": f"key-{offset}", "values": [f"order-{offset}"], "headers": {"n": offset}}
        timestamp = FIRST_TIMESTAMP + offset * DAY_MS
        perform("produce", {"topic": "orders", **record, "timestamp": timestamp, "offset": offset})


def write_orders() -> None:
    """Write segments of three records in epochs 0, 1 and 2, which begin at offsets 0, 5 and 10."""
    topic = {"topic": "orders"}
    create("orders", {"segment.ms": 5 * DAY_MS // 2})
    produce_orders(range(5))
    perform("move-leader", {**topic, "to": 2})
    produce_orders(range(5, 10))
    perform("move-leader", {**topic, "to": 1})
    produce_orders(range(10, 12))
    move_to_tier("orders", 12, [1, 2])
    produce_orders(range(12, 14))
    # This deletes the first remote segment, and a part of the second.
    perform("delete-records", {**topic, "before": 4})
    # Broker 3 starts from the tier.
    perform("reassign", {**topic, "replicas": [1, 2, 3]})
    perform("wait", {**topic, "isr": [1, 2, 3]})


def transfer(name: str, offset: int) -> None:
    batch = {"transaction": name, "values": [f"{name}-{offset}"], "offset": offset}
    perform("produce", {"topic": "transfers", **batch})


def end_transaction(outcome: str, name: str, offset: int) -> None:
    perform(outcome, {"transaction": name})
    perform("wait", {"topic": "transfers", "high_watermark": offset + 1})


def write_transfers() -> None:
    """Write aborted transactions whose markers are in a later remote segment, and in a local one."""
    # Each batch gets a segment of its own.
    create("transfers", {"segment.ms": 1})
    transfer("aborted", 0)
    transfer("committed", 1)
    end_transaction("commit", "committed", 2)
    perform("move-leader", {"topic": "transfers", "to": 2})
    end_transaction("abort", "aborted", 3)
    transfer("straddling", 4)
    # The marker begins the active segment, which this keeps from expiring.
    time.sleep(0.1)
    end_transaction("abort", "straddling", 5)
    set_config("transfers", "segment.ms", 36_500 * DAY_MS)
    transfer("local", 6)
    end_transaction("commit", "local", 7)
    set_config("transfers", "local.retention.bytes", 100)
    for node in (1, 2):
        perform("wait", {"topic": "transfers", "node": node, "local_log_start": 5})
    set_config("transfers", "local.retention.bytes", -2)


def begin_copy(directory: Path) -> None:
    """Close a segment, and return once the leader has written its copy but not committed it."""
    perform("slow-tier", {"latency_ms": 3000})
    produce_orders(range(14, 16))
    deadline = time.monotonic() + 60
    while not any(directory.glob("remote-storage/orders-*/0/*.tmp/manifest")):
        if time.monotonic() > deadline:
            sys.exit("the leader did not copy the segment")
        time.sleep(0.05)


def up_command(binary: Path) -> list[str]:
    up = [str(binary), "up", "--quiet", "--data=.", f"--port={PORT}", f"--control={CONTROL}"]
    return up + [f"--set={setting}" for setting in SETTINGS]


def record(binary: Path, output: Path) -> None:
    up = up_command(binary)
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with running(up, directory, "bootstrap"):
            write_diverged()
            write_orders()
            write_transfers()
        archive(directory, output / "tiered-clean-stop.tar.gz")
        with running(up, directory, "bootstrap", signal.SIGKILL):
            perform("wait", {"topic": "orders", "isr": [1, 2, 3], "leader": "any"})
            perform("wait", {"topic": "transfers", "isr": [1, 2], "leader": "any"})
            transfer("open", 8)
            begin_copy(directory)
        archive(directory, output / "tiered-crash.tar.gz")
