"""Repeats a failover test on the fixture's cluster, while pausing that cluster at random moments.

It needs the highwater package and confluent-kafka. HIGHWATER_BIN names the binary.
"""

import argparse
import os
import random
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from highwater import Cluster

PAUSE_SECONDS = 2.5
# The cluster runs for up to this long between two pauses. A test needs about as much.
RUN_SECONDS = 1.5
PRODUCE_INTERVAL_SECONDS = 0.01
TIMEOUT_SECONDS = 60


class Pauser(threading.Thread):
    """Stops and continues all processes of a cluster, like a throttled container."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        super().__init__()
        nodes = cluster.snapshot()["nodes"]
        self.pids = {cluster.pid} | {node["pid"] for node in nodes if node.get("pid")}
        self.random = random.Random(seed)
        self.finished = threading.Event()
        self.resumed = threading.Event()
        self.pauses = 0

    def run(self) -> None:
        while not self.finished.wait(self.random.uniform(0, RUN_SECONDS)):
            self.pauses += 1
            self.send(signal.SIGSTOP)
            self.finished.wait(PAUSE_SECONDS)
            self.send(signal.SIGCONT)
            self.resumed.set()

    def send(self, number: signal.Signals) -> None:
        for pid in list(self.pids):
            with suppress(ProcessLookupError):
                os.kill(pid, number)


def fail_over(cluster: Cluster, pauser: Pauser) -> None:
    """Kills the leader in the middle of a stream of writes, and checks that all of them arrive."""
    # A fraction of a second makes the client notice the new leader promptly.
    config = {"bootstrap.servers": cluster.bootstrap, "topic.metadata.refresh.interval.ms": 200}
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    admin.create_topics([NewTopic("created", 1, 3)])["created"].result(TIMEOUT_SECONDS)
    cluster.create_topic("orders")
    producer = Producer({**config, "enable.idempotence": True, "linger.ms": 0, "log_level": 0})
    orders: list[str] = []
    errors: list[KafkaError | None] = []

    def produce() -> None:
        orders.append(f"order {len(orders)}")
        producer.produce("orders", orders[-1], on_delivery=lambda error, _: errors.append(error))

    produce()
    producer.flush(TIMEOUT_SECONDS)
    pids = {node["id"]: node.get("pid") for node in cluster.snapshot()["nodes"]}
    # The worst moment for a kill is just after a pause, before a follower could rejoin the ISR.
    pauser.resumed.clear()
    while not pauser.resumed.wait(PRODUCE_INTERVAL_SECONDS):
        produce()
    pauser.pids.discard(pids[cluster.kill("leader:orders")])
    produce()
    missing = producer.flush(TIMEOUT_SECONDS)
    assert missing == 0, f"no failover: {missing} records were not acknowledged"
    assert errors == [None] * len(orders), f"delivery failed: {set(map(str, errors))}"
    assert cluster.consume("orders") == orders, "the topic differs from what was acknowledged"


def run_test(seed: int, processes: bool) -> tuple[bool, int]:
    """Returns whether the test passed, and the number of its pauses."""
    with Cluster(args=["--processes"] if processes else []) as cluster:
        pauser = Pauser(cluster, seed)
        pauser.start()
        try:
            fail_over(cluster, pauser)
        except Exception as error:  # noqa: BLE001 (any error fails this seed only)
            print(f"FAILED: seed {seed}: {error!r}\n{cluster.log}", flush=True)
            return False, pauser.pauses
        finally:
            pauser.finished.set()
            pauser.join()
    return True, pauser.pauses


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=300, help="number of tests (default: 300)")
    parser.add_argument("--first", type=int, default=0, help="seed of the first test's pauses")
    parser.add_argument("--jobs", type=int, default=8, help="clusters at a time (default: 8)")
    parser.add_argument("--processes", action="store_true", help="run each node in its own process")
    options = parser.parse_args()
    if options.count < 1 or options.jobs < 1:
        parser.error("--count and --jobs must be at least 1")
    started, seeds = time.monotonic(), range(options.first, options.first + options.count)
    with ThreadPoolExecutor(options.jobs) as pool:
        results = list(pool.map(lambda seed: run_test(seed, options.processes), seeds))
    passed, pauses = map(sum, zip(*results, strict=True))
    seconds = time.monotonic() - started
    print(f"{passed} of {options.count} tests passed, with {pauses} pauses, in {seconds:.0f} s")
    return 0 if passed == options.count else 1


if __name__ == "__main__":
    sys.exit(main())
