"""Writes each order on standard input to the topic `orders`."""

import sys

from clients import CLUSTER, send
from confluent_kafka import Producer

# The leader responds only when every in-sync replica has the record.
producer = Producer({**CLUSTER, "acks": "all", "enable.idempotence": True})

for order in sys.stdin.read().splitlines():
    _, customer, _ = order.split(",")
    send(producer, "orders", customer, order)
