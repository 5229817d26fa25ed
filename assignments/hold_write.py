"""Runs a sink. After its first restart, a write to its second table never returns.

The check then kills the sink. Faults at Kafka requests cannot reach that moment.
"""

import os
import sqlite3
import sys
from pathlib import Path

FOREVER = "WITH RECURSIVE loop(n) AS (SELECT 1 UNION ALL SELECT n FROM loop) SELECT sum(n) FROM loop"
TABLES = "SELECT name FROM sqlite_master WHERE sql LIKE 'CREATE TABLE%' AND name NOT LIKE 'sqlite%'"


def add_triggers(database: sqlite3.Connection) -> str:
    """Returns the statements that remove them. They write nothing, so row counts stay the same."""
    tables = ['"' + name.replace('"', '""') + '"' for [name] in database.execute(TABLES)]
    changed = " + ".join(
        f"EXISTS (SELECT * FROM {table} EXCEPT SELECT * FROM held_{index})"
        for index, table in enumerate(tables)
    )
    removal = ""
    for index, table in enumerate(tables):
        database.execute(f"CREATE TABLE held_{index} AS SELECT * FROM {table}")
        removal += f"DROP TABLE held_{index};"
        for write in ("INSERT", "UPDATE"):
            trigger = f"held_{index}_{write} AFTER {write} ON {table} WHEN {changed} > 1"
            database.execute(f"CREATE TRIGGER {trigger} BEGIN SELECT ({FOREVER}); END")
            removal += f"DROP TRIGGER IF EXISTS held_{index}_{write};"
    return removal


file, pending = (Path(os.environ["HIGHWATER_RUN_DIR"], it) for it in ("shop.db", "held.sql"))
if pending.exists():
    sqlite3.connect(file).executescript(pending.read_text())
    pending.write_text("")
elif file.exists():
    pending.write_text(add_triggers(sqlite3.connect(file)))
os.execvp(sys.argv[1], sys.argv[1:])
