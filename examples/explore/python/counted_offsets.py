"""A service that copies orders to invoices and retries failed sends, with confluent-kafka."""

import time

from common import REPAIRED, create_producer, is_record, send, subscribe
from confluent_kafka import KafkaException, TopicPartition

consumer, producer = subscribe("orders"), create_producer()
retries = 0

while True:
    order = consumer.poll(1)
    if order is None or not is_record(order):
        continue
    while True:
        try:
            send(producer, "invoices", order.key(), order.value())
            break
        except KafkaException:
            retries += 1
            time.sleep(0.1)
    partition, offset = order.partition(), order.offset()
    assert partition is not None and offset is not None
    # Bug: each send moves the position, even if it repeats another. A restart would skip an order.
    position = offset + 1 + (0 if REPAIRED else retries)
    consumer.commit(offsets=[TopicPartition("orders", partition, position)], asynchronous=False)
