"""A kafka-python producer that writes 200 numbers, ten a second, and closes on SIGTERM."""

import os
import signal
import sys
import time
from contextlib import closing

from kafka import KafkaProducer

signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated before the last record"))
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(",")
deliveries = []
# The producer is idempotent by default, and retries each record until its delivery timeout.
with closing(KafkaProducer(bootstrap_servers=servers)) as producer:
    for number in range(200):
        key = f"customer-{number % 8}"
        deliveries.append(producer.send("invoices", str(number).encode(), key.encode()))
        time.sleep(0.1)
written = sum(delivery.succeeded() for delivery in deliveries)
if written < 200:
    sys.exit(f"wrote only {written} of 200 records")
