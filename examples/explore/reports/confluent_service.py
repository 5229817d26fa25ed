"""A service that copies orders to invoices with confluent-kafka, and closes on SIGTERM."""

import os
import signal
import sys
import threading

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer


def raise_on_error(error: KafkaError | None, _message: object) -> None:
    if error:
        raise KafkaException(error)


stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer = Consumer(
    {
        "bootstrap.servers": servers,
        "group.id": "billing",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }
)
consumer.subscribe(["orders"])
while not stopping.is_set():
    if (order := consumer.poll(1)) is None:
        continue
    if error := order.error():
        if error.fatal():
            raise KafkaException(error)
        print(f"consumer error: {error}", file=sys.stderr)
        continue
    producer.produce("invoices", order.value(), order.key(), on_delivery=raise_on_error)
    producer.flush()
    try:
        consumer.commit(message=order, asynchronous=False)
    except KafkaException as failure:
        # A later commit covers this order, or the partition's next owner copies it again.
        print(f"commit failed: {failure}", file=sys.stderr)
consumer.close()
