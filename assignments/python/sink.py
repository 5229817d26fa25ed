"""Keeps each customer's total in a SQLite database."""

import os
import sqlite3

from clients import records, subscribe

ADD = """INSERT INTO totals VALUES (?, ?)
ON CONFLICT (customer) DO UPDATE SET cents = cents + excluded.cents"""

database = sqlite3.connect(os.path.join(os.environ["HIGHWATER_RUN_DIR"], "shop.db"))
database.execute("CREATE TABLE IF NOT EXISTS totals (customer TEXT PRIMARY KEY, cents INTEGER)")
consumer = subscribe("sink")

for record, order in records(consumer):
    order_id, customer, cents = order.split(",")
    with database:  # One database transaction.
        database.execute(ADD, (customer, int(cents)))
    consumer.commit(message=record, asynchronous=False)
