"""A KIP-848 member that prints the values it consumes until it is killed.

usage: group_member_confluent.py BOOTSTRAP PREFIX NAME

NAME is the topic, the group and the client id.
"""

import sys

from confluent_kafka import Consumer

BOOTSTRAP, _, NAME = sys.argv[1:4]

consumer = Consumer(
    {
        "bootstrap.servers": BOOTSTRAP,
        "group.id": NAME,
        "client.id": NAME,
        "group.protocol": "consumer",
        "auto.offset.reset": "earliest",
    }
)
consumer.subscribe([NAME])
while True:
    message = consumer.poll(1)
    if message is not None and message.error() is None:
        print((message.value() or b"").decode(), flush=True)
