"""A service that copies orders to invoices, with kafka-python."""

from common import BOOTSTRAP, REPAIRED
from kafka import KafkaConsumer, KafkaProducer

producer = KafkaProducer(bootstrap_servers=BOOTSTRAP)
consumer = KafkaConsumer(
    "orders",
    bootstrap_servers=BOOTSTRAP,
    group_id="billing",
    auto_offset_reset="earliest",
    # Bug: the default commits on a timer, whether or not the invoices have been acknowledged.
    enable_auto_commit=not REPAIRED,
)

for order in consumer:
    sent = producer.send("invoices", order.value, order.key)
    if REPAIRED:
        sent.get()
        consumer.commit()
