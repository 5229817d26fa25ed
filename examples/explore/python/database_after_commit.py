"""A job that stores orders in the SQLite database named by its argument, with confluent-kafka."""

import sqlite3
import sys

from common import REPAIRED, batches, subscribe
from confluent_kafka import Message

database = sqlite3.connect(sys.argv[1])
consumer = subscribe("orders")


def store(orders: list[Message]) -> None:
    with database:
        rows = [(order.value(),) for order in orders]
        database.executemany("INSERT OR IGNORE INTO invoices VALUES (?)", rows)


for orders in batches(consumer):
    if REPAIRED:
        store(orders)
        consumer.commit(asynchronous=False)
    else:
        # Bug: after a crash between these lines, the orders are never delivered again.
        consumer.commit(asynchronous=False)
        store(orders)
consumer.close()
