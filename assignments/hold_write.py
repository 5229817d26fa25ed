"""Runs a sink. Its second start ends in a crash once `totals` and another table have changed.

Faults at Kafka requests cannot reach that moment. If the crash leaves only the other table changed,
the third start crashes at a write to that table after `totals`. Otherwise, it does nothing.

The arguments are a file for the report, the index of that table among the others, and the sink's
command.
"""

import itertools
import json
import os
import sqlite3
import subprocess
import sys
import time
from contextlib import closing, suppress
from pathlib import Path

TIMEOUT_SECONDS = 30
# A trigger writes more than SQLite's default cache holds, so the files show that it runs.
BALLAST_BYTES = 16 << 20
FOREVER = (
    "WITH RECURSIVE loop(n) AS (SELECT 1 UNION ALL SELECT n FROM loop) SELECT max(n) FROM loop"
)
OTHER_TABLES = """SELECT name FROM sqlite_master WHERE sql LIKE 'CREATE TABLE%'
AND name NOT LIKE 'sqlite%' AND lower(name) != 'totals' ORDER BY name"""


def escaped(name: str) -> str:
    return name.replace('"', '""')


def has_changed(name: str) -> str:
    return f'EXISTS (SELECT * FROM "{name}" EXCEPT SELECT * FROM "held_copy_{name}")'


def add_triggers(database: sqlite3.Connection, other: str, is_second: bool) -> str:
    """Returns the statements that remove them. One that fires never returns."""
    names = ["totals", escaped(other)]
    database.execute("CREATE TABLE held_ballast (bytes)")
    body = f"INSERT INTO held_ballast VALUES (zeroblob({BALLAST_BYTES})); SELECT ({FOREVER});"
    removal = "DROP TABLE IF EXISTS held_ballast;"
    for name in names:
        database.execute(f'CREATE TABLE "held_copy_{name}" AS SELECT * FROM "{name}"')
        removal += f'DROP TABLE IF EXISTS "held_copy_{name}";'
    changed, watched = (names[:1], names[1:]) if is_second else (names, names)
    condition = " AND ".join(has_changed(name) for name in changed)
    for name, write in itertools.product(watched, ("INSERT", "UPDATE", "DELETE")):
        trigger = f'"held_{name}_{write}" AFTER {write} ON "{name}" WHEN {condition}'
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


def run_until_held(
    file: Path, other: str, command: list[str], *, is_second: bool
) -> tuple[str | None, int | None]:
    """Returns why no trigger held the sink, and its exit status if it has ended."""
    with closing(sqlite3.connect(file)) as database:
        file.with_name("held.sql").write_text(add_triggers(database, other, is_second))
    initial_bytes = stored_bytes(file)
    sink = subprocess.Popen(command)
    return await_hold(file, sink, initial_bytes), sink.poll()


def is_begun(file: Path, other: str) -> bool:
    """Whether the sink has committed a change to the other table, but none to `totals`."""
    with closing(sqlite3.connect(file)) as database, suppress(sqlite3.OperationalError):
        query = f"SELECT {has_changed(escaped(other))} AND NOT {has_changed('totals')}"
        return bool(database.execute(query).fetchone()[0])
    return False


def remove_triggers(file: Path) -> None:
    with closing(sqlite3.connect(file)) as database, suppress(FileNotFoundError):
        database.executescript(file.with_name("held.sql").read_text())


def main(report: Path, index: int, command: list[str]) -> int | None:
    """Once this process exits, Highwater sends SIGKILL to the rest of its process group."""
    file = Path(os.environ["HIGHWATER_RUN_DIR"], "shop.db")
    counter = file.with_name("held.starts")
    start = int(counter.read_text()) + 1 if counter.exists() else 1
    counter.write_text(str(start))
    if start == 2:
        with closing(sqlite3.connect(file)) as database:
            tables = [name for [name] in database.execute(OTHER_TABLES)]
        miss: str | None = "shop.db has no other table"
        status = None
        if tables:
            miss, status = run_until_held(file, tables[index], command, is_second=False)
        report.write_text(json.dumps([tables, miss]))
        return status
    if start == 3:
        tables, first_miss = json.loads(report.read_text())
        has_later_gap = tables and is_begun(file, tables[index])
        remove_triggers(file)
        if not has_later_gap:
            return None
        miss, status = run_until_held(file, tables[index], command, is_second=True)
        report.write_text(json.dumps([tables, first_miss, miss]))
        return status
    if start > 3:
        remove_triggers(file)
    os.execvp(command[0], command)


sys.exit(main(Path(sys.argv[1]), int(sys.argv[2]), sys.argv[3:]))
