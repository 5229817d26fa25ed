"""Record the files that `highwater explore` writes for programs that lose or repeat records."""

import json
import shutil
import sys
import tempfile
from pathlib import Path

from binary import archive, capture

EXAMPLES = Path(__file__).resolve().parents[2] / "examples/explore"
# For each archive, the arguments of the search and the examples that it needs.
SEARCHES = {
    "finding": (
        "copier.yaml --rules=kafka --shard=2/2 -- python3 commit_before_flush.py",
        ["copier.yaml", "python/commit_before_flush.py"],
    ),
    "finding-random": (
        (
            "topics.yaml --only=random --seconds=300 --guarantee=exactly-once"
            " --input=orders=orders.jsonl --id=/order -- python3 pay.py"
        ),
        ["topics.yaml", "python/pay.py"],
    ),
    "finding-workload": (
        "--id=/order --service='api=python3 order_api.py' --workload='python3 post_orders.py'",
        ["python/order_api.py", "python/post_orders.py", "python/web.py"],
    ),
    "finding-data": (
        (
            "topics.yaml --input=orders=orders.jsonl --id=payments=/order --ignore=/status"
            " --service='pay=python3 pay.py' --service='ship=python3 ship.py'"
        ),
        ["topics.yaml", "python/pay.py", "python/ship.py"],
    ),
}


def order_record(number: int) -> str:
    key = f"order-{number}"
    value = json.dumps({"order": key, "note": "x" * 300})
    return json.dumps(
        {"key": key, "value": value, "headers": [{"key": "h", "value": {"hex": "ff"}}]}
    )


def record_search(binary: Path, output: Path, name: str) -> None:
    arguments, files = SEARCHES[name]
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        for file in [*files, "python/common.py"]:
            shutil.copy(EXAMPLES / file, directory)
        if name == "finding-data":
            # The input exceeds 32 KiB, which puts it in a data file.
            (directory / "orders.jsonl").write_text("\n".join(map(order_record, range(150))))
        elif name == "finding-random":
            orders = (json.dumps({"order": number}) for number in range(40))
            (directory / "orders.jsonl").write_text("\n".join(orders))
        search = f"explore --max-findings=1 --jobs=1 --json {arguments}"
        result = capture(binary, search, directory)
        if result["status"] != 1:
            sys.exit(f"{search} found nothing: {result}")
        shutil.rmtree(directory / "__pycache__", ignore_errors=True)
        archive(directory, output / f"{name}.tar.gz")


def record(binary: Path, output: Path) -> None:
    for name in SEARCHES:
        record_search(binary, output, name)
