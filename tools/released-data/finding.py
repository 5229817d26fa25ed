"""Record the files that `highwater explore` writes for a program that loses records."""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from binary import archive

EXAMPLES = Path(__file__).resolve().parents[2] / "examples/explore"


def record(binary: Path, output: Path) -> None:
    with tempfile.TemporaryDirectory() as name:
        search = [str(binary), "explore", "copier.yaml", "--max-findings=1"]
        program = ["python3", "commit_before_flush.py"]
        for file in ("copier.yaml", "python/commit_before_flush.py", "python/common.py"):
            shutil.copy(EXAMPLES / file, name)
        result = subprocess.run([*search, "--runs=8", "--jobs=1", "--", *program], cwd=name)
        if result.returncode != 1:
            sys.exit("the search found nothing")
        archive(Path(name), output / "finding.tar.gz")
