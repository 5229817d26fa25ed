"""A service that copies orders to invoices with confluent-kafka. It exits on any error."""

import os

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer


def raise_on_error(error: KafkaError | None, _message: object) -> None:
    if error:
        raise KafkaException(error)


servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
producer = Producer({"bootstrap.servers": servers})
consumer = Consumer(
    {
        "bootstrap.servers": servers,
        "group.id": "billing",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }
)
consumer.subscribe(["orders"])
while True:
    if (order := consumer.poll(1)) is not None:
        raise_on_error(order.error(), order)
        producer.produce("invoices", order.value(), order.key(), on_delivery=raise_on_error)
        producer.flush()
        consumer.commit(message=order, asynchronous=False)
