"""Reduces the JSON Schema of scenario files to the types of the actions' arguments."""

import re
from dataclasses import dataclass, field
from typing import Any, Literal

Schema = dict[str, Any]


@dataclass(frozen=True)
class Type:
    """`text` is a string that can be written as a number or boolean. `payload` is bytes or null."""

    kind: Literal[
        "int32", "int64", "number", "boolean", "string", "text", "payload",
        "list", "map", "enum", "choice", "struct",
    ]  # fmt: skip
    name: str = ""
    """The name of an enum, choice or struct."""
    items: Type | None = None
    """The type of the values in a list or map."""


@dataclass(frozen=True)
class Field:
    key: str
    type: Type
    description: str
    is_required: bool


@dataclass(frozen=True)
class Struct:
    name: str
    description: str
    fields: list[Field]
    """The required fields come first."""
    action: str | None = None
    """The action's name, unless this is only the type of an argument."""


@dataclass(frozen=True)
class Words:
    """An enum, or a choice between an integer and a string. A choice without words takes any."""

    name: str
    description: str
    words: list[str]


@dataclass
class Model:
    enums: dict[str, Words] = field(default_factory=dict)
    choices: dict[str, Words] = field(default_factory=dict)
    structs: dict[str, Struct] = field(default_factory=dict)
    """Each struct follows those that it uses."""

    @property
    def actions(self) -> list[Struct]:
        return [struct for struct in self.structs.values() if struct.action]


def pascal_case(name: str) -> str:
    return "".join(word.capitalize() for word in re.split("[-_]", name))


def read_model(schema: Schema) -> Model:
    return _Reader(schema["$defs"]).read()


class _Reader:
    def __init__(self, definitions: Schema) -> None:
        self._definitions = definitions
        self._model = Model()

    def read(self) -> Model:
        steps = {
            form["required"][0]: form["properties"][form["required"][0]]
            for form in self._definitions["Step"]["oneOf"]
            if "required" in form
        }
        # Some steps are for scenario files only. A challenge's controls are exactly the actions.
        for action in self._definitions["Controls"]["anyOf"][0]["enum"]:
            step = steps[action]
            # The last form of `kill` is the map `{node: 1}`.
            _, arguments = self._resolve(step.get("oneOf", [step])[-1])
            self._struct(pascal_case(action), step["description"], arguments, action)
        return self._model

    def _resolve(self, schema: Schema) -> tuple[str, Schema]:
        name = schema.get("$ref", "").removeprefix("#/$defs/")
        return name, self._definitions[name] if name else schema

    def _struct(self, name: str, description: str, schema: Schema, action: str | None) -> Type:
        properties, required = schema.get("properties", {}), schema.get("required", [])
        fields = [
            Field(
                key,
                self._type(properties[key], pascal_case(key)),
                # An inline union describes its JSON forms, which the types do not all offer.
                "" if "anyOf" in properties[key] else properties[key].get("description", ""),
                key in required,
            )
            for key in [*required, *(key for key in properties if key not in required)]
        ]
        struct = Struct(name, description, fields, action)
        if self._model.structs.setdefault(name, struct) != struct:
            raise ValueError(f"two different types are named {name}")
        return Type("struct", name)

    def _type(self, schema: Schema, default_name: str) -> Type:
        name, schema = self._resolve(schema)
        name, description = name or default_name, schema.get("description", "")
        kind = schema.get("type")
        if name == "Text":
            return Type("text")
        if "anyOf" in schema:
            forms = {str(form.get("type")): form for form in schema["anyOf"]}
            # The map form of headers is only a shorter spelling of the list.
            return Type("payload") if "null" in forms else self._type(forms["array"], name)
        if "oneOf" in schema:
            self._model.choices[name] = Words(name, description, _words(schema))
            return Type("choice", name)
        if "enum" in schema:
            self._model.enums[name] = Words(name, description, schema["enum"])
            return Type("enum", name)
        # Only a scenario file can write `$name` in place of an integer.
        if kind in ("integer", ["integer", "string"]):
            return Type("int32" if schema.get("format") == "int32" else "int64")
        if kind in ("number", "boolean", "string"):
            return Type(kind)
        if kind == "array":
            return Type("list", items=self._type(schema["items"], name.removesuffix("s")))
        if kind == "object" and "properties" in schema:
            return self._struct(name, description, schema, None)
        if kind == "object":
            return Type("map", items=self._type(schema["additionalProperties"], name))
        raise ValueError(f"no type is known for {name}: {schema}")


def _words(choice: Schema) -> list[str]:
    """The strings of a choice, other than numbers, or none if it takes names of the user's."""
    pattern = choice["oneOf"][1].get("pattern", "")
    return [] if ".+" in pattern else re.findall("[a-z]+", pattern)
