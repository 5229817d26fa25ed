"""Runs a sink. Its second start ends in a crash once `totals` and another table have changed.

Faults at Kafka requests cannot reach that moment. The first argument is a file, which is created if
the sink reached it. The other arguments are the sink's command.
"""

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


def await_hold(sink: subprocess.Popen[bytes], file: Path) -> bool:
    """Whether a trigger holds the sink in time. The database then stays locked."""
    database, deadline = sqlite3.connect(file, timeout=3), time.monotonic() + TIMEOUT_SECONDS
    while sink.poll() is None and time.monotonic() < deadline:
        try:
            database.executescript("BEGIN IMMEDIATE; ROLLBACK")
        except sqlite3.OperationalError as error:
            return "locked" in str(error)
        time.sleep(1)
    return False


_, hit, *command = sys.argv
file, pending = (Path(os.environ["HIGHWATER_RUN_DIR"], it) for it in ("shop.db", "held.sql"))
if pending.exists():
    sqlite3.connect(file).executescript(pending.read_text())
    pending.write_text("")
elif file.exists():
    pending.write_text(add_triggers(sqlite3.connect(file)))
    if await_hold(subprocess.Popen(command), file):
        Path(hit).touch()
    # Highwater now sends SIGKILL to the rest of the process group.
    sys.exit()
os.execvp(command[0], command)
