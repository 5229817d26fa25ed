"""Runs a sink. After its first restart, it hangs once `totals` and another table have changed.

The check then kills the sink. Faults at Kafka requests cannot reach that moment.
"""

import os
import sqlite3
import sys
from pathlib import Path

FOREVER = (
    "WITH RECURSIVE loop(n) AS (SELECT 1 UNION ALL SELECT n FROM loop) SELECT max(n) FROM loop"
)
TABLES = "SELECT name FROM sqlite_master WHERE sql LIKE 'CREATE TABLE%' AND name NOT LIKE 'sqlite%'"


def add_triggers(database: sqlite3.Connection) -> str:
    """Returns the statements that remove them. They write nothing, so row counts stay the same."""
    names = [name.replace('"', '""') for [name] in database.execute(TABLES)]
    changes, removal = [], ""
    for name in ["totals", *(it for it in names if it.lower() != "totals")]:
        database.execute(f'CREATE TABLE "held_{name}" AS SELECT * FROM "{name}"')
        changes.append(f'EXISTS (SELECT * FROM "{name}" EXCEPT SELECT * FROM "held_{name}")')
        removal += f'DROP TABLE "held_{name}";'
    condition = f"{changes[0]} AND ({' OR '.join(changes[1:]) or 0})"
    for name, write in ((name, write) for name in names for write in ("INSERT", "UPDATE")):
        trigger = f'"held_{name}_{write}" AFTER {write} ON "{name}" WHEN {condition}'
        database.execute(f"CREATE TRIGGER {trigger} BEGIN SELECT ({FOREVER}); END")
        removal += f'DROP TRIGGER IF EXISTS "held_{name}_{write}";'
    return removal


file, pending = (Path(os.environ["HIGHWATER_RUN_DIR"], it) for it in ("shop.db", "held.sql"))
if pending.exists():
    sqlite3.connect(file).executescript(pending.read_text())
    pending.write_text("")
elif file.exists():
    pending.write_text(add_triggers(sqlite3.connect(file)))
os.execvp(sys.argv[1], sys.argv[1:])
