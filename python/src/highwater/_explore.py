"""Runs `highwater explore` as a test."""

import json
import os
import re
import secrets
import shutil
import subprocess
import sys
from itertools import takewhile
from typing import Any

from ._binary import find_binary
from ._config import Arguments, argument_list
from ._http import HighwaterError

# A usage error quotes the offending argument. Unless that is an option, it may hold a password.
_QUOTED_VALUE = re.compile(
    r"(?s)(argument|value) '(?:[^-]|[\w-]*[^\w'-]).*'( found| for)| *tip: to pass.*'\n\n"
)
_SHOWN_PLANS = 5


def explore(args: Arguments, *, binary: str | os.PathLike[str] | None = None) -> None:
    """Runs `highwater explore` with `args`, and raises AssertionError with its findings.

    A search without a verdict raises HighwaterError. Unless `args` has `--out`, a search that does
    not pass leaves its files in a new directory under `findings`. `binary` is as for `Cluster`.
    """
    __tracebackhide__ = True  # pytest would print the arguments.
    words = argument_list(args)
    out = os.path.abspath(f"findings/{secrets.token_hex(4)}")
    if all(word.split("=")[0] != "--out" for word in takewhile(lambda it: it != "--", words)):
        words.insert(0, f"--out={out}")
    command = [find_binary(binary), "explore", "--json", *words]
    pipe = subprocess.PIPE
    try:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe)
    except OSError as error:
        raise HighwaterError(f"cannot run {command[0]}: {error.strerror}") from None
    try:
        stdout, stderr = process.communicate()
    except BaseException:
        # Unlike SIGKILL, this lets the search stop its programs and delete its clusters.
        process.terminate()
        process.communicate()
        raise
    status = process.returncode
    if status == 2 and not stdout:
        usage = _QUOTED_VALUE.sub(r"\1\2", stderr.decode(errors="replace"))
        raise HighwaterError(f"highwater explore: {usage}")
    if status not in (0, 1, 2) or not stdout.startswith(b"{"):
        # Standard error is left out, because its replay lines have the user's commands.
        end = f"signal {-status}" if status < 0 else f"exit status {status}"
        raise HighwaterError(f"highwater explore ended without a result ({end})")
    result = json.loads(stdout)
    for notice in result.get("notices", []):
        print(f"highwater explore: {notice}", file=sys.stderr)
    if status != 0:
        message = f"highwater explore: {_describe(result)}"
        raise AssertionError(message) if status == 1 else HighwaterError(message)
    shutil.rmtree(out, ignore_errors=True)


def _describe(result: dict[str, Any]) -> str:
    if "error" in result:
        return f"no verdict: {result['error']}"
    lines = [result["verdict"]]
    lines += [f"Rules: {result['rules']}"] if "rules" in result else []
    for finding in result["findings"]:
        lines += ["", f"Finding {finding['number']}: {finding['title']}"]
        lines += [f"  Service: {finding['service']}"] if finding.get("service") else []
        lines += [f"  {finding['explanation']}", *(f"  Fault: {it}" for it in finding["faults"])]
        lines += [f"  Cause: {finding['rules_cause']}"] if finding.get("rules_cause") else []
        lines += [f"  Id: {finding['id']}"] if "id" in finding else []
        lines += [f"  Replay: {finding['replay']}"]
    if not result["findings"]:
        plans = [it for it in result["coverage"]["plans"] if it["reason"]][:_SHOWN_PLANS]
        lines += [f"  {plan['description']}: {plan['reason']}" for plan in plans]
    return "\n".join([*lines, "", f"Report: {result['report']}"])
