"""The sink's `--check`: compares the table `totals` with a file of orders after each run."""

import os
import sqlite3
import sys
from collections import Counter
from pathlib import Path

expected: Counter[str] = Counter()
for line in Path(sys.argv[1]).read_text().splitlines():
    _, customer, cents = line.split(",")
    expected[customer] += int(cents)

try:
    database = sqlite3.connect(Path(os.environ["HIGHWATER_RUN_DIR"], "shop.db"))
    rows = database.execute("SELECT customer, cents FROM totals").fetchall()
except sqlite3.Error as error:
    sys.exit(f"cannot read the totals in $HIGHWATER_RUN_DIR/shop.db: {error}")

if Counter(rows) != Counter(expected.items()):
    wrong = [row for row in rows if row not in expected.items() or rows.count(row) > 1]
    missing = [row for row in expected.items() if row not in rows]
    is_low = any(isinstance(cents, int) and cents < expected[key] for key, cents in wrong)
    is_low |= any(key not in dict(rows) for key in expected)
    problem = "a total is too low" if is_low else "a total is wrong"
    sys.exit(f"{problem}: the table totals has {wrong} where it should have {missing}")
