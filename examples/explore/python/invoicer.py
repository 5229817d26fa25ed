"""A service that writes an invoice or a dead letter for each order, with confluent-kafka."""

import json

from common import REPAIRED, create_producer, json_records, send, subscribe
from confluent_kafka import KafkaException

CENTS_PER_UNIT = {"EUR": 100}

consumer = subscribe("orders")
producer = create_producer()

for record, order in json_records(consumer):
    try:
        cents = order["amount"] * CENTS_PER_UNIT[order["currency"]]
        invoice = json.dumps({"order": order["order"], "cents": cents})
        send(producer, "invoices", record.key(), invoice)
    except (KeyError, KafkaException):
        if REPAIRED:
            send(producer, "dead-letters", record.key(), record.value())
        else:
            # Bug: the offset is committed while the dead letter is still in the producer's buffer.
            producer.produce("dead-letters", record.value(), record.key())
    consumer.commit(message=record, asynchronous=False)
