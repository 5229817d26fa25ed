"""A service that copies orders to invoices and drains on SIGTERM, with confluent-kafka."""

import signal
import threading
import time

from common import REPAIRED, create_producer, is_record, send, subscribe
from confluent_kafka import KafkaException, Message

consumer, producer = subscribe("orders"), create_producer()
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
in_flight = 0


def try_to_copy(order: Message) -> bool:
    global in_flight
    in_flight += 1
    try:
        send(producer, "invoices", order.key(), order.value())
    except KafkaException:
        # Bug: a send that has failed is still counted.
        if REPAIRED:
            in_flight -= 1
        return False
    in_flight -= 1
    return True


while not stopping.is_set():
    order = consumer.poll(0.2)
    if order is not None and is_record(order):
        while not try_to_copy(order):
            time.sleep(0.1)
        consumer.commit(message=order, asynchronous=False)
while in_flight:
    time.sleep(0.1)
consumer.close()
