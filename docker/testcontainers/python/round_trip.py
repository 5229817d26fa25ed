"""Starts the image with the Testcontainers module for Python, and reads back what it writes."""

import os

from kafka import KafkaConsumer, KafkaProducer
from testcontainers.community.kafka import KafkaContainer

VALUES = [b"one", b"two", b"three"]


def round_trip(mode: str, container: KafkaContainer) -> None:
    server = container.get_bootstrap_server()
    producer = KafkaProducer(bootstrap_servers=server)
    for value in VALUES:
        producer.send("events", value).get(timeout=60)
    producer.close()

    consumer = KafkaConsumer(
        "events",
        bootstrap_servers=server,
        group_id="python",
        auto_offset_reset="earliest",
        consumer_timeout_ms=60_000,
    )
    received = [next(consumer).value for _ in VALUES]
    consumer.close()
    assert received == VALUES, received
    print(f"Python, {mode}: read {len(received)} records")


with KafkaContainer(os.environ["HIGHWATER_IMAGE"]) as default:
    round_trip("default mode", default)
with KafkaContainer(os.environ["HIGHWATER_IMAGE"]).with_kraft() as kraft:
    round_trip("KRaft", kraft)
