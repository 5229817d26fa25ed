"""The base class of the generated actions, and their JSON form."""

from collections.abc import Mapping, Sequence
from dataclasses import fields, is_dataclass
from typing import ClassVar


class Action:
    """A fault, client operation or wait. Its subclasses are in `highwater.actions`."""

    NAME: ClassVar[str]
    """The action's name, such as "create-topic"."""

    def to_json(self) -> dict[str, object]:
        """Returns the body of `POST /actions`."""
        return {self.NAME: _encode(self)}


def _encode(value: object) -> object:
    if is_dataclass(value):
        # A required field keeps its None, which makes a record a tombstone.
        return {
            field.name.removesuffix("_"): _encode(item)
            for field in fields(value)
            if (item := getattr(value, field.name)) is not None or field.default is not None
        }
    if isinstance(value, bytes):
        return {"hex": value.hex()}
    if isinstance(value, Mapping):
        return {key: _encode(item) for key, item in value.items()}
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [_encode(item) for item in value]
    return value
