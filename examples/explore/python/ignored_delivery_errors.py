"""A job that publishes payments, with confluent-kafka."""

from common import BOOTSTRAP, REPAIRED, raise_on_error
from confluent_kafka import Producer

producer = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})

for number in range(6):
    if REPAIRED:
        producer.produce("payments", f"payment-{number}", on_delivery=raise_on_error)
    else:
        # Bug: `flush` also returns when a record has failed. Only a callback gets the error.
        producer.produce("payments", f"payment-{number}")
producer.flush()
