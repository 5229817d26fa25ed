#!/usr/bin/env python3
"""Record the stored data and the external interface of a released binary.

Usage: record.py HIGHWATER_BINARY OUTPUT_DIRECTORY (see testdata/README.md)
`cli/tests/released` asserts the values that are written here.
"""

import json
import re
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition, admin

PORT = 17092
CONTROL = "127.0.0.1:17080"
METRICS = "127.0.0.1:17404"
CLIENT: dict[str, Any] = {"bootstrap.servers": f"127.0.0.1:{PORT}", "log_level": 0}
SETTINGS = [
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
    "metadata.log.max.record.bytes.between.snapshots=1024",
]


@contextmanager
def cluster(binary: Path, directory: Path, stop: signal.Signals, *options: str) -> Iterator[None]:
    command = [str(binary), "up", "--quiet", "--data=.", f"--port={PORT}", *options]
    command += [f"--set={setting}" for setting in SETTINGS]
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True) as process:
        try:
            if not any(line.startswith("ready ") for line in process.stdout or []):
                sys.exit("the cluster did not start")
            yield
        finally:
            process.send_signal(stop)


def create_topics_and_configs() -> None:
    client = admin.AdminClient(CLIENT)
    config = {"retention.ms": "-1", "min.insync.replicas": "2", "index.interval.bytes": "100"}
    topics = [admin.NewTopic(name, 1, 3, config=config) for name in ("orders", "transfers")]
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


def archive(directory: Path, path: Path) -> None:
    with tarfile.open(path, "w:gz", format=tarfile.USTAR_FORMAT) as file:
        for child in sorted(directory.iterdir()):
            file.add(child, child.name)


def run(binary: Path, *arguments: str) -> str:
    return subprocess.check_output([binary, *arguments], text=True)


def flags(binary: Path, *command: str) -> Iterator[str]:
    """Yield each subcommand, and each of its flags followed by VALUE if it takes one."""
    text = run(binary, *command, "-h")
    if command:
        yield " ".join(command)
    for flag, value in re.findall(r"^  (?:-\w,|   ) (--[\w-]+)( \[?<)?", text, re.MULTILINE):
        if flag != "--help":
            yield " ".join([*command, flag]) + " VALUE" * bool(value)
    commands = text.partition("Commands:\n")[2].partition("\n\n")[0]
    for name in re.findall(r"^  ([\w-]+)", commands, re.MULTILINE):
        if name != "help":
            yield from flags(binary, *command, name)


def get(address: str, path: str) -> str:
    with urllib.request.urlopen(f"http://{address}{path}") as response:
        return str(response.read().decode())


def record_interface(binary: Path, output: Path) -> None:
    paths = json.loads(get(CONTROL, "/openapi.json"))["paths"]
    methods = ("get", "post", "delete")
    lists = {
        "flags": list(flags(binary)),
        "routes": [f"{m.upper()} {path}" for path in paths for m in methods if m in paths[path]],
        "metrics": re.findall(r"^# TYPE (.*)", get(METRICS, "/metrics"), re.MULTILINE),
        "scenarios": re.findall(r"^(\S+)  ", run(binary, "scenario", "list"), re.MULTILINE),
    }
    for name, lines in lists.items():
        (output / f"{name}.txt").write_text("\n".join(lines) + "\n")
    trace = str(output / "trace.jsonl")
    run(binary, "scenario", "run", "X01", "--trace", trace)
    (output / "history.jsonl").write_text(run(binary, "trace", trace, "--to", "history"))
    (output / "cluster.json").write_text(get(CONTROL, "/cluster"))


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    binary, output = (Path(argument).resolve() for argument in sys.argv[1:])
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with cluster(binary, directory, signal.SIGINT):
            create_topics_and_configs()
            produce_orders(range(10))
            commit_offset("classic", 3)
            commit_offset("consumer", 7)
            run_transaction("committed")
            run_transaction("aborted")
        archive(directory, output / "clean-stop.tar.gz")
        with cluster(binary, directory, signal.SIGINT, f"--control={CONTROL}"):
            record_interface(binary, output)
        with cluster(binary, directory, signal.SIGKILL):
            produce_orders(range(10, 20))
            commit_offset("classic", 15)
            run_transaction("open")
        archive(directory, output / "crash.tar.gz")


if __name__ == "__main__":
    main()
