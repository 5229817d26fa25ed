"""A job that stores orders in PostgreSQL, which it finds through PGHOST and PGUSER."""

import psycopg2
from common import REPAIRED, batches, subscribe

database = psycopg2.connect("")
consumer = subscribe("orders")

for orders in batches(consumer):
    if not REPAIRED:
        # Bug: after a crash before the next lines, the orders are never delivered again.
        consumer.commit(asynchronous=False)
    with database, database.cursor() as cursor:
        rows = [((order.value() or b"").decode(),) for order in orders]
        cursor.executemany("INSERT INTO invoices VALUES (%s) ON CONFLICT DO NOTHING", rows)
    if REPAIRED:
        consumer.commit(asynchronous=False)
consumer.close()
