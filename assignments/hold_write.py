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
from contextlib import suppress
from pathlib import Path

TIMEOUT_SECONDS = 30
# A trigger writes more than SQLite's cache holds, so the files show that it runs before any commit.
BALLAST_BYTES = 16 << 20
FOREVER = (
    "WITH RECURSIVE loop(n) AS (SELECT 1 UNION ALL SELECT n FROM loop) SELECT max(n) FROM loop"
)
OTHER_TABLES = """SELECT name FROM sqlite_master WHERE sql LIKE 'CREATE TABLE%'
AND name NOT LIKE 'sqlite%' AND lower(name) != 'totals' ORDER BY name"""


def add_triggers(database: sqlite3.Connection, other: str) -> str:
    """Returns the statements that remove them. One that fires never returns."""
    names = ["totals", other.replace('"', '""')]
    database.execute("CREATE TABLE hold_ballast (bytes)")
    body = f"INSERT INTO hold_ballast VALUES (zeroblob({BALLAST_BYTES})); SELECT ({FOREVER});"
    changes, removal = [], "DROP TABLE hold_ballast;"
    for name in names:
        database.execute(f'CREATE TABLE "held_{name}" AS SELECT * FROM "{name}"')
        changes.append(f'EXISTS (SELECT * FROM "{name}" EXCEPT SELECT * FROM "held_{name}")')
        removal += f'DROP TABLE "held_{name}";'
    for name, write in ((name, write) for name in names for write in ("INSERT", "UPDATE")):
        trigger = f'"held_{name}_{write}" AFTER {write} ON "{name}" WHEN {" AND ".join(changes)}'
        database.execute(f"CREATE TRIGGER {trigger} BEGIN {body} END")
        removal += f'DROP TRIGGER IF EXISTS "held_{name}_{write}";'
    return removal


def stored_bytes(file: Path) -> int:
    """The size of a database with its write-ahead log, which can vanish at any time."""
    with suppress(FileNotFoundError):
        return file.stat().st_size + Path(f"{file}-wal").stat().st_size
    return file.stat().st_size


def await_hold(file: Path, sink: subprocess.Popen[bytes], initial_bytes: int) -> str | None:
    """Waits until a trigger holds the sink. Returns why none did."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while sink.poll() is None:
        if stored_bytes(file) > initial_bytes + BALLAST_BYTES // 2:
            return None
        if time.monotonic() > deadline:
            return f"no trigger was seen to hold the sink within {TIMEOUT_SECONDS} s"
        time.sleep(0.1)
    return "the sink exited"


_, report, index, *command = sys.argv
file, pending = (Path(os.environ["HIGHWATER_RUN_DIR"], it) for it in ("shop.db", "held.sql"))
if pending.exists():
    sqlite3.connect(file).executescript(pending.read_text())
    pending.write_text("")
elif file.exists():
    database = sqlite3.connect(file)
    tables = [name for [name] in database.execute(OTHER_TABLES)]
    if not tables:
        pending.touch()
        Path(report).write_text(json.dumps([tables, "shop.db has no other table"]))
        sys.exit()
    pending.write_text(add_triggers(database, tables[int(index)]))
    database.close()
    initial_bytes = stored_bytes(file)
    sink = subprocess.Popen(command)
    Path(report).write_text(json.dumps([tables, await_hold(file, sink, initial_bytes)]))
    # Highwater now sends SIGKILL to the rest of the process group.
    sys.exit(sink.poll())
os.execvp(command[0], command)
