"""Makes the software bill of materials of the program, in the format CycloneDX, with Syft."""

import json
import shutil
import tomllib
from pathlib import Path
from typing import Any

from build import TOP, Build, output
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from licences import compiled_packages

FORMAT = "1.6"


def add_root(bill: dict[str, Any], locked: list[dict[str, Any]]) -> None:
    """Adds what the program itself depends on: the packages that the workspace names, and the standard library."""
    # A package of the workspace has no source. A dependency has its version only if its name is ambiguous.
    named = {name for package in locked if "source" not in package for name in package.get("dependencies", [])}
    direct = [one["bom-ref"] for one in bill["components"] if named & {one["name"], f"{one['name']} {one['version']}"}]
    version = output("rustc", "--version").split()[1]
    standard = {"bom-ref": "rust-std", "type": "library", "name": "rust-std", "version": version, "licenses": [{"expression": "MIT OR Apache-2.0"}]}
    bill["components"].append(standard)
    bill["dependencies"].append({"ref": bill["metadata"]["component"]["bom-ref"], "dependsOn": [*direct, "rust-std"]})


def sbom(build: Build) -> list[Path]:
    licence_of = {(package["name"], package["version"]): package["license"] for package in compiled_packages(TOP, build.machine.name)}
    # Syft reads Cargo.lock, which also has the packages for tests and for other systems.
    entries = (TOP / "Cargo.lock").read_text().split("[[package]]\n")
    kept = [entry for entry in entries[1:] if ((one := tomllib.loads(entry))["name"], one["version"]) in licence_of]
    sources = build.work / "sbom"
    shutil.rmtree(sources, ignore_errors=True)
    sources.mkdir()
    (sources / "Cargo.lock").write_text("[[package]]\n".join([entries[0], *kept]))
    source = ["dir:.", "--source-name", "coreline", "--source-version", build.plain_version]
    quiet = {"SYFT_CHECK_FOR_APP_UPDATE": "false", "SYFT_FILE_METADATA_SELECTION": "none"}
    bill = json.loads(output("syft", "scan", *source, "--output", f"cyclonedx-json@{FORMAT}", directory=sources, **quiet))
    bill["metadata"]["component"]["type"] = "application"
    # Cargo.lock has no licences. Old packages write a slash for OR.
    for component in bill["components"]:
        if licence := licence_of.pop((component["name"], component["version"])):
            component["licenses"] = [{"expression": " OR ".join(part.strip() for part in licence.split("/"))}]
    if licence_of:
        raise SystemExit(f"Syft has left out these packages: {sorted(licence_of)}")
    add_root(bill, [tomllib.loads(entry) for entry in entries[1:]])
    text = json.dumps(bill, indent=1) + "\n"
    if problem := JsonStrictValidator(SchemaVersion.from_version(FORMAT)).validate_str(text):
        raise SystemExit(f"the bill of materials is not valid CycloneDX {FORMAT}: {problem}")
    file = build.directory / f"coreline-{build.plain_version}-linux-{build.machine.name}.cdx.json"
    file.write_text(text)
    return [file]
