"""Collects the licences of everything that is compiled into the program. Most of them ask to be passed on with it."""

import json
import re
from pathlib import Path
from typing import Any

from build import output

# Also of the C libraries that packages bring along, one folder below.
FILES = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)


def compiled_packages(top: Path, machine: str) -> list[dict[str, Any]]:
    """Returns the packages of others that the program consists of, as `cargo metadata` describes them."""
    target = f"{machine}-unknown-linux-gnu"
    graph = json.loads(output("cargo", "metadata", "--locked", "--features", "gssapi", "--format-version", "1", "--filter-platform", target, directory=top))
    packages = {package["id"]: package for package in graph["packages"]}
    needs = {node["id"]: [to["pkg"] for to in node["deps"] if any(kind["kind"] is None for kind in to["dep_kinds"])] for node in graph["resolve"]["nodes"]}
    found, next_ones = set(), [graph["resolve"]["root"]]
    while next_ones:
        one = next_ones.pop()
        if one not in found:
            found.add(one)
            next_ones += needs[one]
    others = [packages[one] for one in found if packages[one]["source"]]
    return sorted(others, key=lambda package: (package["name"], package["version"]))


def licence_texts(package: dict[str, Any]) -> list[str]:
    """Returns the licence files of a package. Some have none: then the name of the licence, and where to find it."""
    folder = Path(package["manifest_path"]).parent
    files = sorted(path for pattern in ("*", "*/*") for path in folder.glob(pattern) if FILES.match(path.name) and path.is_file())
    texts = [path.read_text(errors="replace").strip() for path in files if path.suffix not in (".rs", ".html")]
    return texts or [f"{package['license'] or 'see there'}: {package['repository'] or package['name']}"]


def licences(top: Path, machine: str) -> str:
    """Returns all licences, each text once, below the names of its packages."""
    owners: dict[str, list[str]] = {}
    for package in compiled_packages(top, machine):
        for text in dict.fromkeys(licence_texts(package)):
            owners.setdefault(text, []).append(f"{package['name']} {package['version']}")
    # The definitions of the standard Protobuf types are compiled in. Their notice precedes the first of them.
    notice = (top / "src/registry/formats/protobuf/standard_files.txt").read_text().split("\n== ")[0].split("\n", 2)[2]
    owners.setdefault(notice.strip(), []).append("the standard .proto files of Protocol Buffers")
    parts = [f"{', '.join(names)}\n\n{text}\n" for text, names in owners.items()]
    return "Coreline contains these packages, under their own licences.\n\n" + f"\n{'=' * 80}\n\n".join(parts)
