"""Run a released binary, and archive what it wrote."""

import json
import shlex
import signal
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

PORT = 17092
CLIENT: dict[str, Any] = {"bootstrap.servers": f"127.0.0.1:{PORT}", "log_level": 0}
CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"


def run(binary: Path, *arguments: str, directory: Path | None = None) -> str:
    return subprocess.check_output([binary, *arguments], cwd=directory, text=True)


def capture(binary: Path, line: str, directory: Path, *more: str) -> dict[str, Any]:
    """Run a command that prints JSON, and return its arguments without `more`, status and output."""
    arguments = shlex.split(line)
    result = subprocess.run(
        [binary, *arguments, *more], cwd=directory, stdout=subprocess.PIPE, check=False
    )
    output = json.loads(result.stdout)
    return {"arguments": arguments, "status": result.returncode, "output": output}


@contextmanager
def running(
    command: list[str], directory: Path, ready: str = "", stop: signal.Signals = signal.SIGINT
) -> Iterator[str]:
    """Run a command during the block, which gets the first line that contains `ready`, if given."""
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True) as process:
        try:
            lines = (line for line in process.stdout or [] if ready in line)
            line = next(lines, None) if ready else ""
            if line is None:
                sys.exit(f"{command} did not start")
            yield line
        finally:
            process.send_signal(stop)


def archive(directory: Path, path: Path) -> None:
    with tarfile.open(path, "w:gz", format=tarfile.USTAR_FORMAT) as file:
        for child in sorted(directory.iterdir()):
            file.add(child, child.name)
