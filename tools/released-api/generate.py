#!/usr/bin/env python3
"""Turn the rustdoc JSON of a release into Rust code that uses every public item.

Usage: generate.py RUSTDOC_JSON_DIRECTORY OUTPUT_DIRECTORY (see testdata/README.md)
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any
CRATES = [
    "protocol",
    "replication",
    "storage",
    "controller",
    "fetcher",
    "coordinator",
    "broker",
    "testkit",
    "scenarios",
]
STD = {"std", "core", "alloc"}
PRELUDE = {"Option", "Vec", "String", "Box", "Clone", "Copy", "Default", "Send", "Sync", "Sized"}
# Dependencies whose types are spelled out. Types of other dependencies are left to inference.
NAMED_DEPENDENCIES = {"bytes", "anyhow"}
PINNED_TRAITS = {
    "Clone",
    "Copy",
    "Debug",
    "Default",
    "Display",
    "Eq",
    "Ord",
    "Hash",
    "Send",
    "Sync",
}


class UnnameableError(Exception):
    """A type or trait has no path that the generated code can use."""


def tagged(value: Json) -> tuple[str, Json]:
    """Split a serialized Rust enum into its variant and payload."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


class Crate:
    """One crate's rustdoc index, rendered as Rust source."""

    def __init__(self, name: str, document: Json, public: dict[str, str]) -> None:
        self.document = document
        self.public = public
        self.self_type = ""
        self.impl_parameters: list[str] | None = None
        self.in_bound = False
        self.exports = sorted(
            self.walk(self.item(document["root"]), name),
            key=lambda export: (export[0].count(":"), export[0]),
        )
        for path, item in self.exports:
            if item:
                public.setdefault(self.definition(item["id"]), path)

    def item(self, item_id: int) -> Json:
        return self.document["index"].get(str(item_id))

    def definition(self, item_id: int) -> str:
        return "::".join(self.document["paths"].get(str(item_id), {"path": [str(item_id)]})["path"])

    def walk(self, module: Json, prefix: str) -> Iterator[tuple[str, Json]]:
        for item in map(self.item, module["inner"]["module"]["items"]):
            kind, inner = tagged(item["inner"])
            target = self.item(inner["id"]) if kind == "use" else item
            if kind == "use" and inner["is_glob"]:
                yield from self.walk(target, prefix)
                continue
            path = f"{prefix}::{item['name'] or inner['name']}"
            yield path, target
            if target and "module" in target["inner"]:
                yield from self.walk(target, path)

    def path(self, path: Json) -> str:
        definition = self.definition(path["id"])
        parts = definition.split("::")
        if definition in self.public:
            name = self.public[definition]
        elif parts[0] in STD:
            module = "::".join(parts[1 : 3 if parts[2] in ("atomic", "fd") else 2])
            name = parts[-1] if parts[-1] in PRELUDE else f"std::{module}::{parts[-1]}"
        elif parts[0] in NAMED_DEPENDENCIES:
            name = f"{parts[0]}::{parts[-1]}"
        else:
            raise UnnameableError(definition)
        return name + self.arguments(path["args"])

    def arguments(self, arguments: Json) -> str:
        if not arguments:
            return ""
        kind, inner = tagged(arguments)
        if kind == "parenthesized":
            return f"({', '.join(map(self.type, inner['inputs']))}) -> {self.type(inner['output'])}"
        parts = []
        for kind, value in map(tagged, inner["args"]):
            if kind == "lifetime":
                parts.append(value)
            else:
                parts.append(self.type(value) if kind == "type" else value["expr"])
        for each in inner["constraints"]:
            kind, value = tagged(each["binding"])
            if kind == "equality":
                parts.append(f"{each['name']} = {self.type(value['type'])}")
            else:
                parts.append(f"{each['name']}: {self.bounds(value)}")
        return angled(parts)

    def bounds(self, bounds: Json) -> str:
        outer, self.in_bound = self.in_bound, True
        parts = []
        for kind, inner in map(tagged, bounds):
            if kind == "outlives":
                parts.append(inner)
            else:
                parts.append("?" * (inner["modifier"] == "maybe") + self.path(inner["trait"]))
        self.in_bound = outer
        return " + ".join(parts)

    def type(self, value: Json) -> str:
        try:
            return self.named_type(value) if value else "()"
        except UnnameableError:
            if self.in_bound:
                raise
            return "_"

    def named_type(self, value: Json) -> str:
        kind, inner = tagged(value)
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "generic" | "primitive":
                return self.self_type if inner == "Self" else str(inner)
            case "borrowed_ref":
                lifetime = f"{inner['lifetime']} " if inner["lifetime"] else ""
                return f"&{lifetime}{'mut ' * inner['is_mutable']}{self.type(inner['type'])}"
            case "tuple":
                return f"({''.join(self.type(each) + ',' for each in inner)})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; _]"
            case "dyn_trait":
                return f"(dyn {' + '.join(self.path(each['trait']) for each in inner['traits'])})"
            case "qualified_path":
                return f"{self.type(inner['self_type'])}::{inner['name']}"
            case "impl_trait" if self.impl_parameters is not None:
                bounds = self.bounds(inner)
                name = f"Impl{len(self.impl_parameters)}"
                self.impl_parameters.append(f"{name}: {bounds}")
                return name
        raise UnnameableError(kind)

    def generic_scope(self, generics: list[Json], extra: list[str], body: str) -> str:
        """Wrap `body` in a function that declares the generic parameters it mentions."""
        parameters, predicates = list(extra), []
        for each in generics:
            for parameter in each["params"]:
                kind, inner = tagged(parameter["kind"])
                if kind == "lifetime":
                    parameters.insert(0, parameter["name"])
                elif kind == "const":
                    parameters.append(f"const {parameter['name']}: {self.type(inner['type'])}")
                elif not inner["is_synthetic"]:
                    parameters.append(f"{parameter['name']}: {self.bounds(inner['bounds'])}")
            for kind, inner in map(tagged, each["where_predicates"]):
                if kind == "lifetime_predicate":
                    predicates.append(f"{inner['lifetime']}: {' + '.join(inner['outlives'])}")
                else:
                    predicates.append(f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
        # A signature implies these bounds; a function body has to state them.
        lifetimes = [each for each in parameters if each.startswith("'")]
        types = [each.partition(":")[0] for each in parameters if each[0].isupper()]
        predicates += [f"{name}: {lifetime}" for name in types for lifetime in lifetimes]
        where = f" where {', '.join(predicates)}" if predicates else ""
        keyword = "async fn" if ".await" in body else "fn"
        return f"pin!({keyword} f{angled(parameters)}(){where} {{ {body} }});"

    def call(self, path: str, function: Json, outer: list[Json], extra: list[str]) -> str:
        try:
            self.impl_parameters = parameters = list(extra)
            inputs = ", ".join(f"v::<{self.type(t)}>()" for _, t in function["sig"]["inputs"])
            self.impl_parameters = None
            named = [
                each["name"]
                for each in function["generics"]["params"]
                if not each["name"].startswith(("'", "impl "))
            ]
            call = f"{path}{'::' * bool(named)}{angled(named)}({inputs})"
            call += ".await" * function["header"]["is_async"]
            body = f"let _: {self.type(function['sig']['output'])} = {call};"
            return self.generic_scope([*outer, function["generics"]], parameters, body)
        except UnnameableError as error:
            self.in_bound, self.impl_parameters = False, None
            return f"// Signature not pinned: {path} is bounded by {error}."

    def members(self, ids: list[int], owner: str, outer: Json, extra: list[str]) -> Iterator[str]:
        for item in map(self.item, ids):
            kind, inner = tagged(item["inner"])
            path = f"<{owner}>::{item['name']}"
            if kind == "function":
                yield self.call(path, inner, [outer], extra)
            elif kind == "assoc_const":
                body = f"let _: {self.type(inner['type'])} = {path};"
                yield self.generic_scope([outer], extra, body)

    def construction(self, path: str, shape: Json, is_open: bool) -> str:
        """Build a struct or variant, or read its public fields if users cannot build it."""
        kind, inner = tagged(shape)
        ids = inner if kind == "tuple" else inner["fields"] if inner else []
        fields = [
            (f"r#{item['name']}" if item["name"] in ("type", "match") else item["name"], item)
            for item in map(self.item, ids)
            if item
        ]
        typed = [(name, self.type(item["inner"]["struct_field"])) for name, item in fields]
        if is_open or None in ids or (isinstance(inner, dict) and inner["has_stripped_fields"]):
            return " ".join(f"let _: &{t} = &v::<{self.self_type}>().{n};" for n, t in typed)
        values = ", ".join(f"{name}: v::<{t}>()" for name, t in typed)
        return f"let _: {self.self_type} = {path} {{ {values} }};"

    def data_type(self, path: str, item: Json) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        parameters = [each["name"] for each in inner["generics"]["params"]]
        self.self_type = path + angled(parameters)
        if kind == "struct":
            bodies = [self.construction(path, inner["kind"], "non_exhaustive" in item["attrs"])]
        else:
            bodies = [
                self.construction(f"{path}::{v['name']}", v["inner"]["variant"]["kind"], False)
                for v in map(self.item, inner["variants"])
            ]
        for body in filter(None, bodies):
            yield self.generic_scope([inner["generics"]], [], body)
        traits = set()
        for impl in (self.item(each)["inner"]["impl"] for each in inner["impls"]):
            if impl["trait"] is None:
                self.self_type = self.type(impl["for"])
                yield from self.members(impl["items"], self.self_type, impl["generics"], [])
            elif not impl["is_negative"] and not impl["blanket_impl"]:
                traits.add(impl["trait"]["path"])
        if traits & PINNED_TRAITS and not parameters:
            yield f"pin!(fn f() where {path}: {' + '.join(sorted(traits & PINNED_TRAITS))} {{}});"

    def lines(self) -> Iterator[str]:
        seen = set()
        for path, item in self.exports:
            yield f"use {path} as _;"
            if not item or item["id"] in seen:
                continue
            seen.add(item["id"])
            kind, inner = tagged(item["inner"])
            if kind == "function":
                yield self.call(path, inner, [], [])
            elif kind in ("struct", "enum"):
                yield from self.data_type(path, item)
            elif kind == "constant":
                yield self.generic_scope([], [], f"let _: {self.type(inner['type'])} = {path};")
            elif kind == "trait":
                self.self_type = "This"
                name = path + angled([each["name"] for each in inner["generics"]["params"]])
                owner, bound = f"This as {name}", f"This: {name}"
                yield from self.members(inner["items"], owner, inner["generics"], [bound])


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    source, output = map(Path, sys.argv[1:])
    output.mkdir(parents=True, exist_ok=True)
    public: dict[str, str] = {}
    for name in CRATES:
        crate = Crate(name, json.loads((source / f"{name}.json").read_text()), public)
        header = "// @generated by tools/released-api/generate.py. Do not edit."
        (output / f"{name}.pins").write_text("\n".join([header, *crate.lines(), ""]))


if __name__ == "__main__":
    main()
