"""A job that writes a dated invoice or a dead letter for each order, with confluent-kafka."""

import json
import time

from common import BOOTSTRAP, batches, raise_on_error, subscribe
from confluent_kafka import KafkaException, Producer

consumer = subscribe("orders")
producer = Producer({"bootstrap.servers": BOOTSTRAP, "acks": "all"})


def send(topic: str, value: bytes | None, key: bytes | None) -> None:
    producer.produce(topic, value, key, on_delivery=raise_on_error)
    producer.flush()


for orders in batches(consumer):
    for order in orders:
        invoice = {"order": (order.value() or b"").decode(), "issued": time.time()}
        try:
            send("invoices", json.dumps(invoice).encode(), order.key())
        except KafkaException:
            send("dead-letters", order.value(), order.key())
    consumer.commit(asynchronous=False)
consumer.close()
