"""A service that copies orders to invoices through a queue, with confluent-kafka."""

from collections import deque

from common import BOOTSTRAP, REPAIRED, is_record, raise_on_error, subscribe
from confluent_kafka import Consumer, Message, Producer, TopicPartition

producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})
queue: deque[Message] = deque()
has_uncommitted = False


def send_next() -> None:
    order = queue.popleft()
    producer.produce("invoices", order.value(), order.key(), on_delivery=raise_on_error)


def commit() -> None:
    global has_uncommitted
    consumer.commit(asynchronous=False)
    has_uncommitted = False


def on_revoke(_consumer: Consumer, _partitions: list[TopicPartition]) -> None:
    if REPAIRED:
        while queue:
            send_next()
        producer.flush()
    # Bug: without that, the position is committed and the queue is dropped.
    queue.clear()
    if has_uncommitted:
        commit()


consumer = subscribe("orders")
consumer.subscribe(["orders"], on_revoke=on_revoke)
while True:
    for order in consumer.consume(num_messages=4, timeout=0.05):
        if is_record(order):
            queue.append(order)
            has_uncommitted = True
    producer.poll(0)
    if len(producer) == 0 and queue:
        send_next()
    elif len(producer) == 0 and has_uncommitted:
        commit()
