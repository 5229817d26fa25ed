"""The SQLite database that the services of one run share."""

import os
import sqlite3

SCHEMA = """
CREATE TABLE IF NOT EXISTS outbox (id TEXT PRIMARY KEY, body BLOB, sent INTEGER DEFAULT 0);
CREATE TABLE IF NOT EXISTS totals (customer TEXT PRIMARY KEY, total INTEGER);
"""


def connect(*, in_memory: bool = False) -> sqlite3.Connection:
    """A connection on which each statement commits by itself."""
    path = ":memory:" if in_memory else os.path.join(os.environ["HIGHWATER_RUN_DIR"], "shop.db")
    # A frozen instance may hold the lock for seconds.
    database = sqlite3.connect(path, timeout=60, isolation_level=None)
    database.executescript(SCHEMA)
    return database
