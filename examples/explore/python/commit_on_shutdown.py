"""A service that copies orders to invoices and handles SIGTERM, with confluent-kafka."""

import signal
import threading

from common import BOOTSTRAP, REPAIRED, is_record, raise_on_error, subscribe
from confluent_kafka import Producer

consumer = subscribe("orders")
producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())

has_uncommitted = False
while not stopping.is_set():
    order = consumer.poll(0.1)
    if order is not None and is_record(order):
        producer.produce("invoices", order.value(), order.key(), on_delivery=raise_on_error)
        has_uncommitted = True
    producer.poll(0)
    if has_uncommitted and len(producer) == 0:
        consumer.commit(asynchronous=False)
        has_uncommitted = False

if has_uncommitted:
    if REPAIRED:
        producer.flush()
    # Bug: without that flush, the position is committed and the producer's buffer is dropped.
    consumer.commit(asynchronous=False)
consumer.close()
