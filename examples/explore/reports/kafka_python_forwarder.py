"""A service that copies orders to invoices with kafka-python. It exits on any error."""

import os

from kafka import KafkaConsumer, KafkaProducer

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")
producer = KafkaProducer(bootstrap_servers=servers, acks="all")
consumer = KafkaConsumer(
    "orders",
    bootstrap_servers=servers,
    group_id="billing",
    auto_offset_reset="earliest",
    enable_auto_commit=False,
)
while True:
    if batches := consumer.poll(timeout_ms=1000):
        for orders in batches.values():
            for order in orders:
                producer.send("invoices", order.value, order.key).get()
        consumer.commit()
