"""Describes the public interface of the installed package. As a script, prints it as JSON."""

import inspect
import json
from typing import Any, get_args

import highwater


def parameters(function: Any) -> list[list[str | None]]:
    """The name, kind and default of each parameter."""
    return [
        [each.name, each.kind.name, None if each.default is each.empty else repr(each.default)]
        for each in inspect.signature(function).parameters.values()
    ]


def alternatives(alias: object) -> list[object]:
    """The members of a union or literal, including those of nested ones."""
    return [leaf for each in get_args(alias) for leaf in alternatives(each) or [each]]


def public_names() -> dict[str, Any]:
    """The package's exports, and the classes and aliases of `highwater.actions`."""
    names = {name: getattr(highwater, name) for name in highwater.__all__}
    for name, value in vars(highwater.actions).items():
        if (
            alternatives(value)
            or inspect.isclass(value)
            and value.__module__.startswith("highwater")
        ):
            names[f"actions.{name}"] = value
    return names


def describe() -> dict[str, dict[str, list[Any]]]:
    """Maps each public name to the parameters of a function, or to the facts about anything else."""
    items: dict[str, dict[str, list[Any]]] = {}
    for name, value in public_names().items():
        if inspect.isfunction(value):
            items[name] = {"parameters": parameters(value)}
            continue
        if not inspect.isclass(value):
            items[name] = {"facts": [f"includes {each!r}" for each in alternatives(value)]}
            continue
        items[name] = {"facts": [f"extends {base.__name__}" for base in value.__mro__[1:]]}
        if hasattr(value, "NAME"):
            items[name]["facts"].append(f"is named {value.NAME}")
        for member, attribute in inspect.getmembers(value):
            if member.startswith("_") and member not in ("__init__", "__enter__", "__exit__"):
                continue
            if inspect.isfunction(attribute):
                items[f"{name}.{member}"] = {"parameters": parameters(attribute)}
            elif isinstance(attribute, property):
                items[f"{name}.{member}"] = {"facts": ["is a property"]}
    return items


if __name__ == "__main__":
    lines = [f"  {json.dumps(name)}: {json.dumps(item)}" for name, item in describe().items()]
    print("{\n" + ",\n".join(lines) + "\n}")
