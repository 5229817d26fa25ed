#!/usr/bin/env python3
"""Turn the rustdoc JSON of a release into Rust code that uses every public item.

Usage: generate.py RUSTDOC_JSON_DIRECTORY OUTPUT_DIRECTORY [EARLIER_OUTPUT_DIRECTORY...]
Pins that an earlier release already has are left out. See testdata/README.md.
"""

import contextlib
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any
# A type is named by the first crate that exports it, so the facade precedes its parts.
CRATES = [
    "protocol",
    "replication",
    "storage",
    "security",
    "controller",
    "fetcher",
    "coordinator",
    "broker",
    "testkit",
    "testkit_client",
    "testkit_checker",
    "testkit_model",
    "testkit_sim",
    "testkit_cluster",
    "kafka_tools",
    "scenarios",
    "lab",
    "explore",
    "model_check",
]
STD = {"std", "core", "alloc"}
PRELUDE = {"Option", "Vec", "String", "Box", "Clone", "Copy", "Default", "Send", "Sync", "Sized"}
# Dependencies whose types are spelled out, with the number of modules in their public paths. Types
# of other dependencies are left to inference.
NAMED_DEPENDENCIES = {"bytes": 0, "anyhow": 0, "serde_json": 1, "serde_core": 1}
AUTO_TRAITS = {"Send", "Sync"}
# Implemented by derives, but not nameable on stable Rust.
UNSTABLE_TRAITS = {"StructuralPartialEq", "TrivialClone"}
KEYWORDS = {"type", "match"}
# The second release added variants to these, so the first release's exhaustive matches cannot
# compile beside its own. `Theme` cannot be split off either: both use it in `RunPlan::themes`.
# Nothing may be added here.
EXTENDED_AFTER_FIRST_RELEASE = (
    "replication::trace::Why",
    "controller::records::Kind",
    "testkit::sim::Theme",
)


class UnnameableError(Exception):
    """A type or trait has no path that the generated code can use."""


def tagged(value: Json) -> tuple[str, Json]:
    """Split a serialized Rust enum into its variant and payload."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


def where(predicates: list[str]) -> str:
    return f" where {', '.join(predicates)}" if predicates else ""


def is_non_exhaustive(item: Json) -> bool:
    return "non_exhaustive" in item["attrs"]


class Release:
    """The rustdoc indexes of all crates, which refer to each other's items by definition path."""

    def __init__(self, source: Path) -> None:
        files = {name: source / f"{name}.json" for name in CRATES}
        self.crates = [
            Crate(name, json.loads(file.read_text()), self)
            for name, file in files.items()
            if file.exists()
        ]
        self.items = {
            crate.definition(item["id"]): (crate, item)
            for crate in self.crates
            for item in crate.document["index"].values()
            if item["crate_id"] == 0 and str(item["id"]) in crate.document["paths"]
        }
        self.public: dict[str, str] = {}
        for crate in self.crates:
            # An item's own name is preferred to an alias.
            named = [(path, owner, item) for path, owner, item in crate.exports() if item]
            named.sort(key=lambda export: not export[0].endswith(f"::{export[2]['name']}"))
            for path, owner, item in named:
                self.public.setdefault(owner.definition(item["id"]), path)


class Crate:
    """One crate's rustdoc index, rendered as Rust source."""

    def __init__(self, name: str, document: Json, release: Release) -> None:
        self.name = name
        self.document = document
        self.release = release
        self.self_type = ""
        self.impl_parameters: list[str] | None = None
        self.in_bound = False

    def item(self, item_id: int) -> Json:
        return self.document["index"].get(str(item_id))

    def definition(self, item_id: int) -> str:
        """The item's path, followed by its kind, because a module and a function can share one."""
        summary = self.document["paths"].get(str(item_id))
        if not summary:
            return f"{self.name}::{item_id} item"
        return f"{'::'.join(summary['path'])} {summary['kind']}"

    def exports(self) -> list[tuple[str, Crate, Json]]:
        """Every public path, with the defining crate and the item if that crate is one of ours."""
        found = self.walk(self.item(self.document["root"]), self.name)
        return sorted(found, key=lambda export: (export[0].count(":"), export[0]))

    def walk(self, module: Json, prefix: str) -> Iterator[tuple[str, Crate, Json]]:
        for item in map(self.item, module["inner"]["module"]["items"]):
            kind, inner = tagged(item["inner"])
            # These modules carry no compatibility promise.
            if kind == "module" and item["name"] == "internal":
                continue
            owner, target = self, item
            if kind == "use":
                local = (self, self.item(inner["id"]))
                owner, target = self.release.items.get(self.definition(inner["id"]), local)
                if inner["is_glob"]:
                    yield from owner.walk(target, prefix)
                    continue
            path = f"{prefix}::{item['name'] or inner['name']}"
            yield path, owner, target
            if target and "module" in target["inner"]:
                yield from owner.walk(target, path)

    def path(self, path: Json) -> str:
        definition = self.definition(path["id"])
        parts = definition.partition(" ")[0].split("::")
        if definition in self.release.public:
            name = self.release.public[definition]
        elif parts[0] in STD:
            module = "::".join(parts[1 : 3 if parts[2] in ("atomic", "fd", "mpsc") else 2])
            name = parts[-1] if parts[-1] in PRELUDE else f"std::{module}::{parts[-1]}"
        elif parts[0] in NAMED_DEPENDENCIES:
            modules = parts[1:-1][: NAMED_DEPENDENCIES[parts[0]]]
            name = "::".join([parts[0].removesuffix("_core"), *modules, parts[-1]])
        else:
            raise UnnameableError("::".join(parts))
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
                length = inner["len"] if inner["len"].isdigit() else "_"
                return f"[{self.type(inner['type'])}; {length}]"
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

    def declarations(self, generics: list[Json], extra: list[str]) -> tuple[list[str], list[str]]:
        """The generic parameters and the `where` predicates."""
        parameters, predicates = list(extra), []
        for each in generics:
            lifetimes = []
            for parameter in each["params"]:
                kind, inner = tagged(parameter["kind"])
                if kind == "lifetime":
                    lifetimes.append(parameter["name"])
                elif kind == "const":
                    parameters.append(f"const {parameter['name']}: {self.type(inner['type'])}")
                elif not inner["is_synthetic"]:
                    parameters.append(f"{parameter['name']}: {self.bounds(inner['bounds'])}")
            parameters[:0] = lifetimes
            for kind, inner in map(tagged, each["where_predicates"]):
                if kind == "lifetime_predicate":
                    predicates.append(f"{inner['lifetime']}: {' + '.join(inner['outlives'])}")
                else:
                    predicates.append(f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
        return parameters, predicates

    def generic_scope(self, generics: list[Json], extra: list[str], body: str) -> str:
        """Wrap `body` in a function that declares the generic parameters it mentions."""
        parameters, predicates = self.declarations(generics, extra)
        # A signature implies these bounds; a function body has to state them.
        lifetimes = [each for each in parameters if each.startswith("'")]
        types = [each.partition(":")[0] for each in parameters if each[0].isupper()]
        predicates += [f"{name}: {lifetime}" for name in types for lifetime in lifetimes]
        keyword = "async fn" if ".await" in body else "fn"
        return f"pin!({keyword} f{angled(parameters)}(){where(predicates)} {{ {body} }});"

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

    def construction(self, path: str, item: Json, can_move_out: bool) -> str:
        """Build and destructure a struct or variant, or read its fields if users cannot build it."""
        kind, inner = tagged(tagged(item["inner"])[1]["kind"])
        ids = inner if kind == "tuple" else inner["fields"] if inner else []
        fields = {
            "r#" * (name in KEYWORDS) + name: self.type(field["inner"]["struct_field"])
            for field in map(self.item, ids)
            if field and (name := field["name"])
        }
        has_private = None in ids or (isinstance(inner, dict) and inner["has_stripped_fields"])
        value = f"v::<{self.self_type}>()"
        if is_non_exhaustive(item) or has_private:
            reads = [
                f"if let {path} {{ {name}: x, .. }} = &{value} {{ let _: &{t} = x; }}"
                for name, t in fields.items()
            ]
            return " ".join(reads)
        if kind == "tuple":
            built = f"{path}({', '.join(f'v::<{t}>()' for t in fields.values())})"
        elif inner:
            built = f"{path} {{ {', '.join(f'{name}: v::<{t}>()' for name, t in fields.items())} }}"
        else:
            built = path
        # Moving fields out stops compiling if the type gains a `Drop` implementation.
        moved = ", ".join(f"{name}: f{index}" for index, name in enumerate(fields))
        pattern = f"{path} {{ {moved} }}" if can_move_out and moved else "_"
        return f"let x: {self.self_type} = {built}; if let {pattern} = x {{}}"

    def data_type(self, path: str, item: Json) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        parameters = [each["name"] for each in inner["generics"]["params"]]
        self.self_type = path + angled(parameters)
        impls = [self.item(each)["inner"]["impl"] for each in inner["impls"]]
        can_move_out = not any(impl["trait"] and impl["trait"]["path"] == "Drop" for impl in impls)
        if kind == "struct":
            bodies = [self.construction(path, item, can_move_out)]
        else:
            variants = {f"{path}::{v['name']}": v for v in map(self.item, inner["variants"])}
            bodies = [self.construction(*variant, can_move_out) for variant in variants.items()]
            if not is_non_exhaustive(item):
                arms = "".join(f"{variant} {{ .. }} => {{}} " for variant in variants)
                bodies.append(f"match v::<{self.self_type}>() {{ {arms}}}")
        for body in filter(None, bodies):
            yield self.generic_scope([inner["generics"]], [], body)
        yield from self.inherent_members(impls)
        if not parameters and (traits := sorted(set(self.implemented(item, impls)))):
            yield f"pin!(fn f() where {path}: {' + '.join(traits)} {{}});"

    def inherent_members(self, impls: list[Json]) -> Iterator[str]:
        for impl in impls:
            if impl["trait"] is None:
                self.self_type = self.type(impl["for"])
                yield from self.members(impl["items"], self.self_type, impl["generics"], [])

    def implemented(self, item: Json, impls: list[Json]) -> Iterator[str]:
        """The traits that a type implements without generic parameters."""
        for impl in impls:
            trait, target = impl["trait"], impl["for"].get("resolved_path", {})
            if not trait or impl["is_negative"] or impl["blanket_impl"]:
                continue
            if target.get("id") != item["id"] or trait["path"] in UNSTABLE_TRAITS | {"Drop"}:
                continue
            if trait["path"] == "Deserialize":
                yield "serde::de::DeserializeOwned"
            elif trait["path"] in AUTO_TRAITS:
                yield trait["path"]
            elif not impl["is_synthetic"] and not impl["generics"]["params"]:
                with contextlib.suppress(UnnameableError):
                    bound = self.bounds([{"trait_bound": {"trait": trait, "modifier": "none"}}])
                    yield bound.replace("&", "&'static ").replace("'static '", "'")
                self.in_bound = False

    def signature(self, item: Json) -> str:
        function = item["inner"]["function"]
        parameters, predicates = self.declarations([function["generics"]], [])
        inputs = ", ".join(
            f"{'self' if name == 'self' else '_'}: {self.type(each)}"
            for name, each in function["sig"]["inputs"]
        )
        output = self.type(function["sig"]["output"])
        keyword = "async fn" if function["header"]["is_async"] else "fn"
        return (
            f"{keyword} {item['name']}{angled(parameters)}({inputs}) -> {output}{where(predicates)}"
        )

    def implementation(self, name: str, trait: Json, with_provided: bool) -> str:
        """Implement a trait, with its required methods or with all of them."""
        self.self_type, self.in_bound = "Self", True
        extra, body = ["Any"], []
        for item in map(self.item, trait["items"]):
            kind, inner = tagged(item["inner"])
            if kind == "assoc_type":
                extra.append(f"A{item['name']}: {self.bounds(inner['bounds'])}")
                body.append(f"type {item['name']} = A{item['name']};")
            elif kind == "assoc_const" and (with_provided or not inner["value"]):
                body.append(f"const {item['name']}: {self.type(inner['type'])} = panic!();")
            elif kind == "function" and (with_provided or not inner["has_body"]):
                body.append(f"{self.signature(item)} {{ v() }}")
        parameters, predicates = self.declarations([trait["generics"]], extra)
        # The generic parameter lets the implementation assume the supertraits of the release.
        predicates.append(f"Self: {self.bounds(trait['bounds'])}")
        this = f"This<({''.join(each.partition(':')[0] + ',' for each in extra)})>"
        header = f"impl{angled(parameters)} {name} for {this}{where(predicates)}"
        return f"pin!(struct This<T>(T); {header} {{ {' '.join(body)} }});"

    def trait(self, path: str, item: Json) -> Iterator[str]:
        inner = item["inner"]["trait"]
        self.self_type = "This"
        name = path + angled([each["name"] for each in inner["generics"]["params"]])
        owner, bound = f"This as {name}", f"This: {name}"
        yield from self.members(inner["items"], owner, inner["generics"], [bound])
        impls = [
            i["inner"]["impl"] for i in self.document["index"].values() if "impl" in i["inner"]
        ]
        on_object = [
            impl
            for impl in impls
            for each in impl["for"].get("dyn_trait", {"traits": []})["traits"]
            if each["trait"]["id"] == item["id"]
        ]
        yield from self.inherent_members(on_object)
        has_types = any("assoc_type" in self.item(each)["inner"] for each in inner["items"])
        if inner["is_dyn_compatible"] and not has_types:
            yield self.generic_scope([inner["generics"]], [], f"v::<&dyn {name}>();")
        # Users cannot implement a trait that has a blanket implementation.
        if any("generic" in self.item(i)["inner"]["impl"]["for"] for i in inner["implementations"]):
            return
        try:
            yield self.implementation(name, inner, with_provided=False)
            yield self.implementation(name, inner, with_provided=True)
        except UnnameableError as error:
            yield f"// Implementation not pinned: {path} mentions {error}."
        self.in_bound = False

    def pins(self, path: str, item: Json) -> Iterator[str]:
        kind, inner = tagged(item["inner"])
        name = self.release.public[self.definition(item["id"])]
        is_type = kind in ("struct", "enum", "type_alias")
        if is_type and path != name:
            if not inner["generics"]["params"]:
                yield self.generic_scope([], [], f"let _: &{path} = v::<&{name}>();")
        elif kind == "function":
            yield self.call(path, inner, [], [])
        elif kind in ("struct", "enum"):
            yield from self.data_type(path, item)
        elif kind == "type_alias" and not inner["generics"]["params"]:
            yield self.generic_scope(
                [], [], f"let _: &{path} = v::<&{self.type(inner['type'])}>();"
            )
        elif kind in ("constant", "static"):
            yield self.generic_scope([], [], f"let _: &{self.type(inner['type'])} = &{path};")
        elif kind == "trait" and path == name:
            yield from self.trait(path, item)

    def lines(self) -> Iterator[str]:
        for path, owner, item in self.exports():
            yield f"use {path} as _;"
            if item:
                yield from owner.pins(path, item)


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    source, output, *earlier = map(Path, sys.argv[1:])
    crates = Release(source).crates
    if not crates:
        sys.exit(f"{source} has no rustdoc JSON of Highwater's crates")
    output.mkdir(parents=True, exist_ok=True)
    files = [file for directory in earlier for file in directory.glob("*.pins")]
    known = {line for file in files for line in file.read_text().splitlines()}
    superseded = [] if earlier else [f"match v::<{e}>()" for e in EXTENDED_AFTER_FIRST_RELEASE]
    for crate in crates:
        lines = [line for line in dict.fromkeys(crate.lines()) if line not in known]
        lines = [line for line in lines if not any(match in line for match in superseded)]
        header = "// @generated by tools/released-api/generate.py. Do not edit."
        (output / f"{crate.name}.pins").write_text("\n".join([header, *lines, ""]))


if __name__ == "__main__":
    main()
