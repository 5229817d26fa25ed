"""What the Python examples share: their settings, and helpers for confluent-kafka."""

import json
import os
import sys
from collections.abc import Iterator
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

BOOTSTRAP = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
REPAIRED = "--repaired" in sys.argv


def subscribe(topic: str, group: str = "billing") -> Consumer:
    """A group member that commits its offsets manually."""
    consumer = Consumer(
        {
            "bootstrap.servers": BOOTSTRAP,
            "group.id": group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
        }
    )
    consumer.subscribe([topic])
    return consumer


def is_record(message: Message) -> bool:
    """False at the end of a partition. Raises any other error."""
    error = message.error()
    # After some errors that are not fatal, such as a failed OffsetFetch, the client never fetches.
    if error and error.code() != KafkaError._PARTITION_EOF:
        raise KafkaException(error)
    return error is None


def batches(consumer: Consumer) -> Iterator[list[Message]]:
    """Yields records until the consumer has reached the end of all its partitions."""
    finished = set()
    while True:
        messages = consumer.consume(num_messages=4, timeout=0.2)
        if records := [message for message in messages if is_record(message)]:
            yield records
        for message in messages:
            if (error := message.error()) and error.code() == KafkaError._PARTITION_EOF:
                finished.add(message.partition())
        assigned = {partition.partition for partition in consumer.assignment()}
        if assigned and assigned <= finished:
            return


def json_records(consumer: Consumer) -> Iterator[tuple[Message, dict[str, Any]]]:
    """Yields each record with its parsed value, and never ends."""
    while True:
        message = consumer.poll(1)
        if message is not None and is_record(message):
            yield message, json.loads(message.value() or b"{}")


def raise_on_error(error: KafkaError | None, _message: Message) -> None:
    """A delivery callback. Its exception comes out of `flush`."""
    if error:
        raise KafkaException(error)


def create_producer() -> Producer:
    """It needs no idempotence to keep the order, because `send` has one record in flight."""
    return Producer({"bootstrap.servers": BOOTSTRAP, "acks": "all"})


def send(
    producer: Producer, topic: str, key: str | bytes | None, value: str | bytes | None
) -> None:
    """Returns once the broker has acknowledged the record, or raises `KafkaException`."""
    producer.produce(topic, value, key, on_delivery=raise_on_error)
    producer.flush()
