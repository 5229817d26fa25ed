"""The second stage of a pipeline: writes a shipment for each payment, with confluent-kafka."""

import json

from common import REPAIRED, create_producer, json_records, send, subscribe

consumer = subscribe("payments", group="shipping")
producer = create_producer()

for record, payment in json_records(consumer):
    shipment = json.dumps({**payment, "status": "shipped"})
    if REPAIRED:
        send(producer, "shipments", record.key(), shipment)
        consumer.commit(message=record, asynchronous=False)
    else:
        # Bug: the offset is committed before the shipment is written.
        consumer.commit(message=record, asynchronous=False)
        send(producer, "shipments", record.key(), shipment)
