"""A service that copies orders to invoices, with confluent-kafka."""

from common import BOOTSTRAP, REPAIRED, is_record, raise_on_error, subscribe
from confluent_kafka import KafkaError, Message, Producer


def on_delivery(error: KafkaError | None, message: Message) -> None:
    # Bug: an error that leaves the producer usable still fails its batch.
    if REPAIRED or (error and (error.fatal() or "AUTHORIZATION" in error.name())):
        raise_on_error(error, message)


consumer = subscribe("orders")
producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})

while True:
    order = consumer.poll(1)
    if order is not None and is_record(order):
        producer.produce("invoices", order.value(), order.key(), on_delivery=on_delivery)
        producer.flush()
        consumer.commit(message=order, asynchronous=False)
