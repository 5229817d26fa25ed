"""A kafka-python service that pauses each partition while a worker thread copies its orders."""

import os
import signal
import sys
import threading
from concurrent.futures import Future, ThreadPoolExecutor

from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
from kafka.consumer.fetcher import ConsumerRecord
from kafka.errors import CommitFailedError, RebalanceInProgressError

# The batch that each paused partition is waiting for.
batches: dict[TopicPartition, Future[OffsetAndMetadata]] = {}


def copy(orders: list[ConsumerRecord]) -> OffsetAndMetadata:
    """Returns the offset to commit."""
    for order in orders:
        producer.send("invoices", order.value, order.key).get()
    return OffsetAndMetadata(orders[-1].offset + 1, "", -1)


def finish(partition: TopicPartition) -> None:
    """Waits for the partition's batch, and then commits and resumes it unless it was revoked."""
    offset = batches.pop(partition).result()
    if partition not in consumer.assignment():
        return
    consumer.resume(partition)
    try:
        consumer.commit({partition: offset})
    except (CommitFailedError, RebalanceInProgressError) as failure:
        # A later commit covers these orders, or the partition's next owner copies them again.
        print(f"commit failed: {failure!r}", file=sys.stderr)


stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")
producer = KafkaProducer(bootstrap_servers=servers, acks="all")
consumer = KafkaConsumer(
    "orders",
    bootstrap_servers=servers,
    group_id="billing",
    auto_offset_reset="earliest",
    enable_auto_commit=False,
)
with ThreadPoolExecutor() as workers:
    while not stopping.is_set():
        for partition, orders in consumer.poll(timeout_ms=100).items():
            if partition in batches:  # It was revoked and assigned again, which resumed it.
                batches.pop(partition).result()
            consumer.pause(partition)
            batches[partition] = workers.submit(copy, orders)
        for partition in [partition for partition, batch in batches.items() if batch.done()]:
            finish(partition)
    for partition in list(batches):
        finish(partition)
consumer.close()
producer.close()
