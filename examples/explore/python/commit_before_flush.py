"""A job that copies orders to invoices, with confluent-kafka."""

from common import BOOTSTRAP, REPAIRED, batches, raise_on_error, subscribe
from confluent_kafka import Producer

consumer = subscribe("orders")
producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})

for orders in batches(consumer):
    for order in orders:
        producer.produce("invoices", order.value(), order.key(), on_delivery=raise_on_error)
    if REPAIRED:
        producer.flush()
        consumer.commit(asynchronous=False)
    else:
        # Bug: the offsets are committed while the invoices are still in the producer's buffer.
        consumer.commit(asynchronous=False)
        producer.flush()
consumer.close()
