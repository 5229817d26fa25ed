"""The `--check` of the run without faults: order is defined only within one partition."""

import json
import os
import sys
from pathlib import Path

topic = sys.argv[1]
file = Path(os.environ["HIGHWATER_OUTPUT"], f"{topic}.jsonl")
partitions: dict[str, int] = {}
for line in file.read_text().splitlines() if file.exists() else []:
    record = json.loads(line)
    key, partition = str(record["key"]), record["partition"]
    if partitions.setdefault(key, partition) != partition:
        sys.exit(
            f"the records of {key} are in several partitions of {topic}, so they have no order"
        )
