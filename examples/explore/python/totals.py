"""A service that writes each customer's running total, with confluent-kafka.

An order that is delivered again is counted again, so a total may be too high, but never too low.
"""

from common import REPAIRED, create_producer, json_records, send, subscribe
from store import connect

ADD = """
INSERT INTO totals VALUES (?, ?)
ON CONFLICT (customer) DO UPDATE SET total = total + excluded.total RETURNING total
"""

if REPAIRED:
    database = connect()
else:
    # Bug: after a restart, the totals start from zero, but the input does not start again.
    database = connect(in_memory=True)
consumer = subscribe("orders")
producer = create_producer()

for record, order in json_records(consumer):
    [(total,)] = database.execute(ADD, (order["customer"], int(order["amount"]))).fetchall()
    send(producer, "totals", order["customer"], str(total))
    consumer.commit(message=record, asynchronous=False)
