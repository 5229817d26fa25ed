"""An HTTP service that writes each order to Kafka, with confluent-kafka."""

import json
from http import HTTPStatus

from common import REPAIRED, create_producer, send
from confluent_kafka import KafkaException
from web import serve

producer = create_producer()


def accept(order: bytes) -> HTTPStatus:
    key = json.loads(order)["order"]
    try:
        if REPAIRED:
            send(producer, "orders", key, order)
        else:
            # Bug: the client gets its 200 while the order is still in the producer's buffer.
            producer.produce("orders", order, key)
    except KafkaException:
        return HTTPStatus.SERVICE_UNAVAILABLE
    return HTTPStatus.OK


serve(accept)
