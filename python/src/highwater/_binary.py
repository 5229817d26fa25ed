"""Finds the `highwater` binary."""

import os
import shutil
from importlib import metadata
from pathlib import Path

from ._http import HighwaterError


def find_binary(binary: str | os.PathLike[str] | None) -> str:
    """Returns `binary`, HIGHWATER_BIN, the wheel's binary or the one on PATH, in that order."""
    if binary and not isinstance(binary, str | os.PathLike):
        raise HighwaterError(f"binary must be a string or path, not {type(binary).__name__}")
    name = os.fspath(binary or os.environ.get("HIGHWATER_BIN") or _bundled() or "highwater")
    found = shutil.which(name)
    if found is None:
        where = "is not an executable file" if os.sep in name else "is not on PATH"
        raise HighwaterError(
            f"cannot find the Highwater binary: {name!r} {where}. Install the highwater-testkit "
            "wheel for this platform, which contains it, run `cargo install --locked --path cli` "
            "in the Highwater repository, or set HIGHWATER_BIN to its path."
        )
    return found


def _bundled() -> Path | None:
    """The script that was installed with this copy of the package, unless that came from source."""
    site = Path(__file__).parents[1]
    for package in metadata.distributions(name="highwater-testkit", path=[str(site)]):
        # `files` omits entries that do not exist, and `pip install --target` moves the script to
        # `bin` after it has written the record.
        for line in (package.read_text("RECORD") or "").splitlines():
            recorded = Path(line.rsplit(",", 2)[0].strip('"'))
            if recorded.name == "highwater":
                candidates = (site / "bin/highwater", site / recorded)
                return next((path for path in candidates if path.is_file()), None)
    return None
