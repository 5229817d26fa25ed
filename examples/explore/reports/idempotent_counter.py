"""An idempotent producer that writes a steady sequence of numbers, and exits on any error."""

import os
import time

from confluent_kafka import KafkaError, KafkaException, Producer


def raise_on_error(error: KafkaError | None, _message: object) -> None:
    if error:
        raise KafkaException(error)


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
for number in range(100):
    producer.produce("invoices", str(number), f"customer-{number % 8}", on_delivery=raise_on_error)
    producer.poll(0)
    time.sleep(0.005)
producer.flush()
