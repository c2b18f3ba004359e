"""Compares what the crate `coreline` exports with what a release exported.

library.py RELEASE          exits with 0 if the exports are compatible; otherwise prints the differences and exits with 1
library.py RELEASE record   writes RELEASE/library.txt.xz; run it once, on the sources of the release

The crate only re-exports other crates, which cargo-semver-checks does not follow. So this program reads rustdoc's JSON of all of them.
The listing has a line for each fact that a user's code may rely on: a path, a tab, and for example a signature, a trait that is
implemented, or all variants of an exhaustive enum. Each released fact must still hold. Besides, a released trait must not require more,
and new structs and enums must be #[non_exhaustive].

An item may move or be renamed while its released paths lead to it. Signatures are compared as text, without the names of arguments, so a
more general one counts as changed. Types that the crate does not export, such as those of coreline-io, are compared by name only.
"""

import argparse
import json
import lzma
import os
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
# The manual is a module only for rustdoc.
MANUAL = "coreline::docs"
# The compiler implements these, and they are unstable or vary with its version.
IGNORED_TRAITS = {"Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin", "UnwindSafe"}
REQUIRES = "requires "

Json = Any
# The facts about each path.
Listing = dict[str, set[str]]


def tagged(value: Json) -> tuple[str, Json]:
    """Splits an enum of rustdoc into its variant and its contents."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def enclosed(before: str, parts: Iterable[str], after: str = "", separator: str = ", ") -> str:
    """Joins the parts; returns nothing if there are none."""
    text = separator.join(parts)
    return text and before + text + after


class Crate:
    """The JSON of one crate. Its ids mean nothing in other crates, which refer to an item by the path of its definition."""

    def __init__(self, file: Path) -> None:
        document = json.loads(file.read_bytes())
        self.index: dict[int, Json] = {int(id): item for id, item in document["index"].items()}
        self.paths: dict[int, tuple[str, ...]] = {int(id): (*entry["path"], entry["kind"]) for id, entry in document["paths"].items()}
        self.root: int = document["root"]


@dataclass(frozen=True)
class Item:
    crate: Crate
    id: int

    @property
    def json(self) -> Json:
        return self.crate.index[self.id]

    @property
    def kind(self) -> str:
        return tagged(self.json["inner"])[0]

    @property
    def inner(self) -> Json:
        return self.json["inner"][self.kind]

    @property
    def is_exhaustive(self) -> bool:
        return "non_exhaustive" not in self.json["attrs"]

    def members(self, ids: Iterable[int | None]) -> list[Item]:
        return [Item(self.crate, id) for id in ids if id is not None and id in self.crate.index]


class Library:
    """The items that can be named through the crate `coreline`."""

    def __init__(self, crates: dict[str, Crate], released: Listing) -> None:
        self.crates = crates
        self.definitions = {
            path: Item(crate, id) for name, crate in crates.items() for id, path in crate.paths.items() if path[0] == name and id in crate.index
        }
        self.paths: dict[Item, list[str]] = defaultdict(list)
        self.visit("coreline", Item(crates["coreline"], crates["coreline"].root), ())
        # Signatures name a type by its first path, which a new re-export must not change.
        for paths in self.paths.values():
            paths.sort(key=lambda path: (path not in released, len(path), path))

    def resolve(self, crate: Crate, id: int) -> Item | None:
        """Returns None for an item from outside the workspace."""
        return self.definitions.get(crate.paths.get(id, ())) or (Item(crate, id) if crate.index.get(id, {}).get("crate_id") == 0 else None)

    def children(self, module: Item) -> Iterator[tuple[str, Item]]:
        for item in module.members(module.inner["variants" if module.kind == "enum" else "items"]):
            if item.kind != "use":
                yield item.json["name"], item
            elif (target := self.resolve(item.crate, item.inner["id"])) is None:
                yield item.inner["name"], item
            elif item.inner["is_glob"]:
                yield from self.children(target)
            else:
                yield item.inner["name"], target

    def visit(self, path: str, item: Item, parents: tuple[Item, ...]) -> None:
        if path == MANUAL:
            return
        self.paths[item].append(path)
        if item.kind == "module" and item not in parents:
            for name, child in self.children(item):
                self.visit(f"{path}::{name}", child, (*parents, item))

    def name(self, crate: Crate, id: int) -> str:
        item = self.resolve(crate, id)
        if item is not None and item in self.paths:
            return self.paths[item][0].removeprefix("coreline::")
        origin, name = crate.paths[id][0], crate.paths[id][-2]
        # Definitions move between the crates of the workspace, and between those of the standard library.
        return name if origin in (*self.crates, "alloc", "core", "std") else f"{origin}::{name}"

    def listing(self) -> Listing:
        listing: Listing = defaultdict(set)
        for item, paths in self.paths.items():
            for member, fact in facts(item, Printer(self, item.crate)):
                for path in paths:
                    listing[path + member].add(fact)
        return dict(listing)


@dataclass
class Printer:
    """Writes the types of one crate much as Rust does, so that the listing does not depend on the version of rustdoc."""

    library: Library
    crate: Crate

    def type(self, value: Json) -> str:
        kind, inner = tagged(value)
        match kind:
            # Since Rust 1.100, the name in the released listings is an alias of `!`.
            case "primitive" if inner == "never":
                return "Infallible"
            case "generic" | "primitive" | "lifetime" | "outlives" | "param":
                return str(inner)
            case "type":
                return self.type(inner)
            case "const" | "constant":
                return str(inner["expr"])
            case "resolved_path":
                return self.path(inner)
            case "tuple":
                return f"({', '.join(map(self.type, inner))})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                return f"&{enclosed('', [inner['lifetime'] or ''], ' ')}{'mut ' * inner['is_mutable']}{self.type(inner['type'])}"
            case "raw_pointer":
                return f"*{'mut' if inner['is_mutable'] else 'const'} {self.type(inner['type'])}"
            case "impl_trait":
                return self.bounds("impl ", inner)
            case "dyn_trait":
                return "dyn " + " + ".join(sorted(self.path(each["trait"]) for each in inner["traits"])) + enclosed(" + ", [inner["lifetime"] or ""])
            case "function_pointer":
                return "fn" + self.signature(inner["sig"])
            case "qualified_path":
                return f"{self.type(inner['self_type'])}::{inner['name']}{self.arguments(inner['args'])}"
            case "trait_bound":
                return ("?" if inner["modifier"] == "maybe" else "") + self.path(inner["trait"])
            case "use":
                return f"use<{', '.join(map(self.type, inner))}>"
        raise ValueError(f"unknown type in rustdoc's JSON: {value}")

    def path(self, path: Json) -> str:
        return self.library.name(self.crate, path["id"]) + self.arguments(path["args"])

    def bounds(self, before: str, bounds: Json) -> str:
        return enclosed(before, sorted(map(self.type, bounds)), separator=" + ")

    def optional(self, before: str, value: Json) -> str:
        return before + self.type(value) if value else ""

    def arguments(self, arguments: Json) -> str:
        if not arguments:
            return ""
        kind, inner = tagged(arguments)
        if kind == "parenthesized":
            return self.type({"tuple": inner["inputs"]}) + self.optional(" -> ", inner["output"])
        constraints = (
            each["name"] + self.optional(" = ", each["binding"].get("equality")) + self.bounds(": ", each["binding"].get("constraint", []))
            for each in inner["constraints"]
        )
        return enclosed("<", [*map(self.type, inner["args"]), *constraints], ">")

    def signature(self, signature: Json) -> str:
        inputs = (("self: " if name == "self" else "") + self.type(value) for name, value in signature["inputs"])
        return f"({', '.join(inputs)}){self.optional(' -> ', signature['output'])}"

    def generics(self, generics: Json) -> str:
        parts = []
        for parameter in generics["params"]:
            kind, inner = tagged(parameter["kind"])
            if kind == "lifetime":
                parts.append(parameter["name"] + enclosed(": ", inner["outlives"]))
            elif kind == "const":
                parts.append(f"const {parameter['name']}: {self.type(inner['type'])}")
            elif not inner["is_synthetic"]:
                parts.append(parameter["name"] + self.bounds(": ", inner["bounds"]) + self.optional(" = ", inner["default"]))
        for kind, inner in map(tagged, generics["where_predicates"]):
            is_bound = kind == "bound_predicate"
            parts.append(self.type(inner["type"]) + self.bounds(": ", inner["bounds"]) if is_bound else inner["lifetime"] + enclosed(": ", inner["outlives"]))
        return enclosed("<", parts, ">")


def facts(item: Item, printer: Printer) -> Iterator[tuple[str, str]]:
    """Yields the facts about an item and its members, each after what the member adds to the item's path."""
    kind, inner = item.kind, item.inner
    if kind in ("module", "macro"):
        yield "", kind
        return
    generics = printer.generics(inner["generics"]) if "generics" in inner else ""
    if kind == "function":
        header = inner["header"]
        yield "", f"{'async ' * header['is_async']}{'unsafe ' * header['is_unsafe']}fn{generics}{printer.signature(inner['sig'])}"
        yield from [("", "const")] * header["is_const"]
    elif kind == "use":
        yield "", "use " + printer.library.name(item.crate, inner["id"])
    else:
        yield "", kind + generics + printer.bounds(": ", inner.get("bounds", [])) + printer.optional(" ", inner.get("type"))
    members = item.members(inner.get("variants") or inner.get("items") or [])
    yield from member_facts(members, printer)
    if kind in ("struct", "variant"):
        yield from field_facts(item, printer)
    elif kind == "enum" and item.is_exhaustive:
        yield "", "has only the variants " + ", ".join(sorted(member.json["name"] for member in members))
    elif kind == "trait":
        yield from [("", "dyn compatible")] * inner["is_dyn_compatible"]
        default = {"function": "has_body", "assoc_type": "type", "assoc_const": "value"}
        yield from (("", REQUIRES + member.json["name"]) for member in members if not member.inner[default[member.kind]])
    for block in item.members(inner.get("impls") or inner.get("implementations") or []):
        yield from impl_facts(block, printer)


def member_facts(members: list[Item], printer: Printer, context: str = "") -> Iterator[tuple[str, str]]:
    return ((f"::{member.json['name']}{path}", fact + context) for member in members for path, fact in facts(member, printer))


def field_facts(item: Item, printer: Printer) -> Iterator[tuple[str, str]]:
    shape, inner = tagged(item.inner["kind"])
    # A private field is None.
    ids = inner["fields"] + [None] * inner["has_stripped_fields"] if isinstance(inner, dict) else inner or []
    fields = item.members(ids)
    yield from ((f".{field.json['name']}", printer.type(field.inner)) for field in fields)
    if item.is_exhaustive and None not in ids:
        names = ", ".join(sorted(field.json["name"] for field in fields))
        yield "", "has no fields" if inner is None else "has only the fields " + (f"({names})" if shape == "tuple" else f"{{{names}}}")


def impl_facts(block: Item, printer: Printer) -> Iterator[tuple[str, str]]:
    inner, members = block.inner, block.members(block.inner["items"])
    if inner["blanket_impl"] or inner["is_negative"]:
        return
    trait = inner["trait"] and printer.path(inner["trait"])
    if trait in IGNORED_TRAITS:
        return
    if inner["is_synthetic"]:
        # Its bounds follow from private fields.
        yield "", f"impl {trait}"
        return
    generics, target = printer.generics(inner["generics"]), printer.type(inner["for"])
    if trait:
        types = sorted(member.json["name"] + printer.optional(" = ", member.inner["type"]) for member in members if member.kind == "assoc_type")
        yield "", f"impl{generics} {trait} for {target}{enclosed(' { ', types, ' }')}"
    else:
        yield from member_facts(members, printer, f" in impl{generics} {target}" if "<" in target else "")


def document() -> dict[str, Crate]:
    """Runs rustdoc on the libraries of the workspace."""
    metadata = json.loads(subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT))
    with tempfile.TemporaryDirectory() as folder:
        # JSON is unstable. Only rustdoc may see RUSTC_BOOTSTRAP: build scripts watch it, and all dependencies would be built again.
        rustdoc = Path(folder, "rustdoc")
        rustdoc.write_text('#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n')
        rustdoc.chmod(0o755)
        environment = {**os.environ, "RUSTDOC": str(rustdoc), "RUSTDOCFLAGS": "-Zunstable-options --output-format=json --cap-lints=allow"}
        subprocess.run(["cargo", "doc", "--quiet", "--workspace", "--lib", "--no-deps"], cwd=ROOT, env=environment, check=True)
    names = (target["name"] for package in metadata["packages"] for target in package["targets"] if "lib" in target["kind"])
    return {name: Crate(Path(metadata["target_directory"], "doc", f"{name}.json")) for name in names}


def differences(released: Listing, library: Library) -> Iterator[str]:
    listing = library.listing()
    for path, then in released.items():
        if path not in listing:
            yield f"removed: {path}"
            continue
        added = sorted(listing[path] - then)
        if lost := sorted(fact for fact in then - listing[path] if not fact.startswith(REQUIRES)):
            yield "\n".join([f"changed: {path}", *(f"  - {fact}" for fact in lost), *(f"  + {fact}" for fact in added)])
        yield from (f"needs a default: {path}::{fact.removeprefix(REQUIRES)}" for fact in added if fact.startswith(REQUIRES))
    for item, paths in library.paths.items():
        if item.kind in ("struct", "enum") and item.is_exhaustive and paths[0] not in released:
            yield f"new, and must be private or #[non_exhaustive]: {paths[0]}"


def read(file: Path) -> Listing:
    listing: Listing = {}
    for line in lzma.decompress(file.read_bytes()).decode().splitlines():
        path, fact = line.split("\t")
        listing.setdefault(path, set()).add(fact)
    return listing


def write(file: Path, listing: Listing) -> None:
    lines = sorted(f"{path}\t{fact}\n" for path in listing for fact in listing[path])
    file.write_bytes(lzma.compress("".join(lines).encode()))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("release")
    parser.add_argument("action", nargs="?", choices=["record"])
    arguments = parser.parse_args()
    file = HERE / arguments.release / "library.txt.xz"
    if arguments.action:
        write(file, Library(document(), {}).listing())
        return 0
    released = read(file)
    problems = list(differences(released, Library(document(), released)))
    verdict = f"{len(problems)} incompatible changes of the library" if problems else f"all {len(released)} paths of the library are compatible"
    print(*problems, f"{arguments.release}: {verdict}", sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
