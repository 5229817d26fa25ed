"""A service that copies orders to invoices with kafka-python, and closes on SIGTERM."""

import os
import signal
import sys
import threading

from kafka import ConsumerRebalanceListener, KafkaConsumer, KafkaProducer
from kafka.errors import CommitFailedError, RebalanceInProgressError


class LogRebalances(ConsumerRebalanceListener):  # type: ignore[misc]
    def on_partitions_revoked(self, revoked: object) -> None:
        print(f"revoked: {revoked}", file=sys.stderr)

    def on_partitions_assigned(self, assigned: object) -> None:
        print(f"assigned: {assigned}", file=sys.stderr)


stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")
producer = KafkaProducer(bootstrap_servers=servers, acks="all")
consumer = KafkaConsumer(
    bootstrap_servers=servers,
    group_id="billing",
    auto_offset_reset="earliest",
    enable_auto_commit=False,
)
consumer.subscribe(["orders"], listener=LogRebalances())
while not stopping.is_set():
    if batches := consumer.poll(timeout_ms=1000):
        for orders in batches.values():
            for order in orders:
                producer.send("invoices", order.value, order.key).get()
        try:
            consumer.commit()
        except (CommitFailedError, RebalanceInProgressError) as failure:
            # The group is rebalancing, and the next owner copies these orders again.
            print(f"commit failed: {failure!r}", file=sys.stderr)
consumer.close()
producer.close()
