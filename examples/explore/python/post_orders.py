"""The `--workload` of the example APIs: posts eight orders, and records those that got a 200."""

import json
import os
import sys
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path

RUN_DIR = Path(os.environ["HIGHWATER_RUN_DIR"])
RETRY_SECONDS = 60


def post(order: str) -> bool:
    """Returns whether the API accepted the order."""
    try:
        port = int((RUN_DIR / "port").read_text())
        with closing(HTTPConnection("127.0.0.1", port, timeout=5)) as api:
            api.request("POST", "/orders", json.dumps({"order": order}), {"Run": str(RUN_DIR)})
            return api.getresponse().status == 200
    except (OSError, HTTPException):
        return False


for number in range(1, 9):
    order, deadline = f"order-{number}", time.monotonic() + RETRY_SECONDS
    while not post(order):
        if time.monotonic() > deadline:
            sys.exit(f"the API did not accept {order} within {RETRY_SECONDS} s")
        time.sleep(0.1)
    with open(os.environ["HIGHWATER_ACKED"], "a") as acked:
        print(order, file=acked)
