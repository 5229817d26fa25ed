"""Writes each order on standard input to the topic `orders`."""

import sys

from clients import CLUSTER, send
from confluent_kafka import Producer

producer = Producer({**CLUSTER, "acks": 1})

for order in sys.stdin.read().splitlines():
    _, customer, _ = order.split(",")
    send(producer, "orders", customer, order)
