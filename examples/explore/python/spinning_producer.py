"""A job that publishes payments, with confluent-kafka."""

from common import BOOTSTRAP, REPAIRED, raise_on_error
from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": BOOTSTRAP, "acks": "all"})

for number in range(6):
    producer.produce("payments", f"payment-{number}", on_delivery=raise_on_error)
    while len(producer):
        # Bug: a timeout of 0 uses a whole core for as long as a broker does not respond.
        producer.poll(0.1 if REPAIRED else 0)
