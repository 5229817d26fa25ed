"""A static group member that copies orders to invoices with confluent-kafka and auto-commit."""

import os
import signal
import sys
import threading
import zlib

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer


def raise_on_error(error: KafkaError | None, _message: object) -> None:
    if error:
        raise KafkaException(error)


stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
# Like a pod's name in a StatefulSet, this is unique to the instance and survives its restarts.
instance = zlib.crc32(os.environb[b"HIGHWATER_INSTANCE_DIR"])
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer = Consumer(
    {
        "bootstrap.servers": servers,
        "group.id": "billing",
        "group.instance.id": f"billing-{instance}",
        "auto.offset.reset": "earliest",
        "enable.auto.offset.store": False,
    }
)
consumer.subscribe(["orders"])
while not stopping.is_set():
    if (order := consumer.poll(1)) is None:
        continue
    if error := order.error():
        # The consumer reports a fatal error with the code _FATAL, and without the flag.
        if error.fatal() or error.name() == "_FATAL":
            raise KafkaException(error)
        print(f"consumer error: {error}", file=sys.stderr)
        continue
    producer.produce("invoices", order.value(), order.key(), on_delivery=raise_on_error)
    producer.flush()
    try:
        consumer.store_offsets(message=order)
    except KafkaException as failure:
        # The partition was revoked, and its next owner copies this order again.
        print(f"offset not stored: {failure}", file=sys.stderr)
consumer.close()
