"""Writes an invoice for each order."""

from clients import CLUSTER, records, send, subscribe
from confluent_kafka import Producer

producer = Producer({**CLUSTER, "enable.idempotence": True})
consumer = subscribe("worker")

for record, order in records(consumer):
    order_id, customer, cents = order.split(",")
    send(producer, "invoices", customer, f"{order_id},{int(cents) + 499}")
    # A crash before this line repeats the invoice, and loses none.
    consumer.commit(message=record, asynchronous=False)
