"""The first stage of a pipeline: writes a payment for each order, with confluent-kafka."""

import json

from common import create_producer, json_records, send, subscribe

consumer = subscribe("orders", group="billing")
producer = create_producer()

for record, order in json_records(consumer):
    send(producer, "payments", record.key(), json.dumps({**order, "status": "paid"}))
    consumer.commit(message=record, asynchronous=False)
