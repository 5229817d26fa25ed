"""`--reset` and `--check` for database_after_commit.py: invoice_table.py reset|check DATABASE"""

import sqlite3
import sys

ORDERS = set("abcdefgh")

action, path = sys.argv[1:]
database = sqlite3.connect(path)
if action == "reset":
    database.executescript("DROP TABLE IF EXISTS invoices; CREATE TABLE invoices (id PRIMARY KEY)")
else:
    stored = {order.decode() for (order,) in database.execute("SELECT id FROM invoices")}
    if missing := ORDERS - stored:
        sys.exit(f"orders without an invoice: {', '.join(sorted(missing))}")
