"""Runs a sink. Its second start ends in a crash once `totals` and another table have changed.

Faults at Kafka requests cannot reach that moment. The arguments are a file for the report, the
index of that table among the others, and the sink's command.
"""

import json
import os
import sqlite3
import subprocess
import sys
import time
from pathlib import Path

TIMEOUT_SECONDS = 30
FOREVER = (
    "WITH RECURSIVE loop(n) AS (SELECT 1 UNION ALL SELECT n FROM loop) SELECT max(n) FROM loop"
)
OTHER_TABLES = """SELECT name FROM sqlite_master WHERE sql LIKE 'CREATE TABLE%'
AND name NOT LIKE 'sqlite%' AND lower(name) != 'totals' ORDER BY name"""


def add_triggers(database: sqlite3.Connection, other: str) -> str:
    """Returns the statements that remove them. They write nothing, so row counts stay the same."""
    names = ["totals", other.replace('"', '""')]
    changes, removal = [], ""
    for name in names:
        database.execute(f'CREATE TABLE "held_{name}" AS SELECT * FROM "{name}"')
        changes.append(f'EXISTS (SELECT * FROM "{name}" EXCEPT SELECT * FROM "held_{name}")')
        removal += f'DROP TABLE "held_{name}";'
    for name, write in ((name, write) for name in names for write in ("INSERT", "UPDATE")):
        trigger = f'"held_{name}_{write}" AFTER {write} ON "{name}" WHEN {" AND ".join(changes)}'
        database.execute(f"CREATE TRIGGER {trigger} BEGIN SELECT ({FOREVER}); END")
        removal += f'DROP TRIGGER IF EXISTS "held_{name}_{write}";'
    return removal


def await_hold(database: sqlite3.Connection, sink: subprocess.Popen[bytes]) -> str | None:
    """Waits until a trigger holds the sink, which locks the database. Returns why none did."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while sink.poll() is None and time.monotonic() < deadline:
        try:
            database.executescript("BEGIN IMMEDIATE; ROLLBACK")
        except sqlite3.OperationalError as error:
            return None if "locked" in str(error) else str(error)
        time.sleep(1)
    if sink.poll() is not None:
        return "the sink exited"
    return f"the sink did not change both within {TIMEOUT_SECONDS} s"


_, report, index, *command = sys.argv
file, pending = (Path(os.environ["HIGHWATER_RUN_DIR"], it) for it in ("shop.db", "held.sql"))
if pending.exists():
    sqlite3.connect(file).executescript(pending.read_text())
    pending.write_text("")
elif file.exists():
    database = sqlite3.connect(file, timeout=3)
    tables = [name for [name] in database.execute(OTHER_TABLES)]
    if not tables:
        pending.touch()
        Path(report).write_text(json.dumps([tables, "shop.db has no other table"]))
        sys.exit()
    pending.write_text(add_triggers(database, tables[int(index)]))
    sink = subprocess.Popen(command)
    Path(report).write_text(json.dumps([tables, await_hold(database, sink)]))
    # Highwater now sends SIGKILL to the rest of the process group.
    sys.exit(sink.poll())
os.execvp(command[0], command)
