"""The `--check` of totals.py: fails if a customer's total is below the sum of their orders."""

import json
import os
import sys
from collections import Counter
from typing import Any


def read(topic: str) -> list[dict[str, Any]]:
    with open(os.path.join(os.environ["HIGHWATER_OUTPUT"], f"{topic}.jsonl")) as lines:
        return [json.loads(line) for line in lines]


ordered: Counter[str] = Counter()
for record in read("orders"):
    order = json.loads(record["value"])
    ordered[order["customer"]] += int(order["amount"])

# Totals only grow, and a zombie can write an old one last, so the highest one counts.
totals: Counter[str] = Counter()
for record in read("totals"):
    totals[record["key"]] = max(totals[record["key"]], int(record["value"]))

if too_low := sorted(ordered - totals):
    sys.exit("; ".join(f"{key} has {totals[key]} of {ordered[key]}" for key in too_low))
