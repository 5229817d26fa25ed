"""Configuration values and arguments as text, and the cluster's warnings about them."""

import json
import os
import re
import tempfile
import traceback
import warnings
from collections.abc import Generator, Iterable, Mapping, Sequence
from contextlib import contextmanager
from typing import TypeAlias

from ._http import HighwaterError

Config: TypeAlias = Mapping[str, str | int | float | bool | Sequence[str | int]]
Arguments: TypeAlias = Sequence[str | int | float | os.PathLike[str]]


class HighwaterWarning(UserWarning):
    """A setting does not do what it appears to do, or `values` has read a node that is down."""


def config_text(config: Config | None) -> dict[str, str]:
    """Converts each value to text. A list becomes its items, separated by commas."""
    if config and not isinstance(config, Mapping):
        raise HighwaterError(f"config must be a dict, not {type(config).__name__}")
    return {
        key: ",".join(_text(key, item) for item in value)
        if isinstance(value, list | tuple)
        else _text(key, value)
        for key, value in (config or {}).items()
    }


@contextmanager
def config_options(config: Config | None) -> Generator[list[str]]:
    """Yields the options that pass `config` in a private file, as other users can see arguments."""
    lines = [f"{_escape(key)}={_escape(value)}\n" for key, value in config_text(config).items()]
    if not lines:
        yield []
        return
    with tempfile.NamedTemporaryFile(prefix="highwater-", suffix=".properties") as file:
        file.write("".join(lines).encode())
        file.flush()
        yield [f"--config-file={file.name}"]


def _escape(text: str) -> str:
    """Escapes the characters that have a meaning in a properties file."""
    return re.sub(r"[\x00- \\=:#!]", lambda match: f"\\u{ord(match[0]):04x}", str(text))


def _text(key: str, value: object) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, int | float):
        return json.dumps(value)
    # The value may be a secret.
    raise HighwaterError(
        f"config {key} must be a string, number, boolean or list of those, "
        f"not {type(value).__name__}"
    )


def argument_list(args: Arguments, name: str = "args") -> list[str]:
    """Converts each argument of a command to text. No error quotes one, as it may be a secret."""
    if isinstance(args, str | bytes | Mapping) or not isinstance(args, Iterable):
        raise HighwaterError(f"{name} must be a list, not {type(args).__name__}")
    return [_argument(f"{name}[{index}]", value) for index, value in enumerate(args)]


def _argument(name: str, value: object) -> str:
    if isinstance(value, int | float):
        return json.dumps(value)
    if not isinstance(value, str | bytes | os.PathLike):
        raise HighwaterError(f"{name} must be a string, number or path, not {type(value).__name__}")
    if "\0" in (text := os.fsdecode(value)):
        raise HighwaterError(f"{name} contains a NUL character")
    return text


def warn(message: str) -> None:
    """Shows a warning at the line that called the package, even if warnings are errors."""
    callers = [os.path.dirname(frame.filename) for frame in reversed(traceback.extract_stack())]
    level = next((level for level, path in enumerate(callers, 1) if path != callers[0]), 1)
    try:
        warnings.warn(message, HighwaterWarning, stacklevel=level)
    except HighwaterWarning as warning:
        # The cluster works, so `-W error` must not fail the tests that use it.
        warnings.showwarning(warning, HighwaterWarning, __file__, 0, line="")
