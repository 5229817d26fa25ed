"""A job that publishes payments, with confluent-kafka."""

from common import BOOTSTRAP, REPAIRED, send
from confluent_kafka import Producer

# Bug: without retries, any leader election ends the job.
producer = Producer({"bootstrap.servers": BOOTSTRAP, **({} if REPAIRED else {"retries": 0})})

for number in range(6):
    send(producer, "payments", None, f"payment-{number}")
