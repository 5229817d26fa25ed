"""A service that writes the rows of an outbox table to Kafka, with confluent-kafka."""

import time

from common import REPAIRED, create_producer, send
from store import connect

UNSENT = "SELECT id, body FROM outbox WHERE NOT sent ORDER BY rowid"
MARK_SENT = "UPDATE outbox SET sent = 1 WHERE id = ?"

database = connect()
producer = create_producer()

while True:
    for key, order in database.execute(UNSENT).fetchall():
        if REPAIRED:
            send(producer, "orders", key, order)
            database.execute(MARK_SENT, [key])
        else:
            # Bug: the row is marked as sent before the broker has acknowledged it.
            database.execute(MARK_SENT, [key])
            send(producer, "orders", key, order)
    time.sleep(0.1)
