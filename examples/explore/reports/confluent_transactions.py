"""A transactional confluent-kafka producer that writes 200 numbers, five per transaction."""

import os
import signal
import sys
import threading
import time
from collections.abc import Callable

from confluent_kafka import KafkaException, Producer


def retry(operation: Callable[[], object]) -> None:
    """Calls a transactional operation until it succeeds or its error is not retriable."""
    while True:
        try:
            operation()
            return
        except KafkaException as failure:
            if not failure.args[0].retriable():
                raise
            print(f"retrying: {failure}", file=sys.stderr)


def write_transaction(numbers: range) -> bool:
    """Returns whether the transaction was committed. Otherwise it was aborted."""
    producer.begin_transaction()
    try:
        for number in numbers:
            producer.produce("invoices", str(number), f"customer-{number % 8}")
        retry(producer.commit_transaction)
        return True
    except KafkaException as failure:
        # In a failed transaction, `produce` raises _STATE instead of the abortable error.
        error = failure.args[0]
        if not error.txn_requires_abort() and error.name() != "_STATE":
            raise
        print(f"aborting: {failure}", file=sys.stderr)
        retry(producer.abort_transaction)
        return False


stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
producer = Producer(
    {"bootstrap.servers": servers, "transactional.id": "billing", "transaction.timeout.ms": 10_000}
)
retry(producer.init_transactions)
written = 0
while written < 200 and not stopping.is_set():
    if write_transaction(range(written, written + 5)):
        written += 5
    time.sleep(0.5)
if written < 200:
    sys.exit(f"wrote only {written} of 200 records")
