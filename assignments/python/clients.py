"""The Kafka clients that the four programs share. Every error is raised, which ends the program."""

import faulthandler
import os
from collections.abc import Iterator

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

CLUSTER = {
    "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
    # After an outage, the default "rebootstrap" can stall `send_offsets_to_transaction`.
    "metadata.recovery.strategy": "none",
}


class TransactionalProducer(Producer):
    """A producer that ends the program if sending offsets takes more than 10 s.

    librdkafka 2.16 can stay in that call forever once the group's coordinator has died, whatever
    timeout it is given.
    """

    def send_offsets_to_transaction(
        self, positions: list[TopicPartition], group_metadata: object, timeout: float = -1
    ) -> None:
        faulthandler.dump_traceback_later(10, exit=True)
        try:
            super().send_offsets_to_transaction(positions, group_metadata, timeout)
        finally:
            faulthandler.cancel_dump_traceback_later()


def subscribe(group: str) -> Consumer:
    """A consumer of `orders` that commits only when the program calls `commit`."""
    config = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({**CLUSTER, **config})
    consumer.subscribe(["orders"])
    return consumer


def records(consumer: Consumer) -> Iterator[tuple[Message, str]]:
    """Yields each record with its value, and never ends."""
    while True:
        if (record := consumer.poll(1)) is not None:
            raise_on_error(record.error(), record)
            yield record, (record.value() or b"").decode()


def raise_on_error(error: KafkaError | None, _record: Message) -> None:
    if error:
        raise KafkaException(error)


def send(producer: Producer, topic: str, key: str | bytes | None, value: str) -> None:
    """Returns once the broker has acknowledged the record."""
    producer.produce(topic, value, key, on_delivery=raise_on_error)
    producer.flush()
