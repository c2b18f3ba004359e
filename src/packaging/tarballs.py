"""Makes the archives that need no package manager: the program with its documents, and the manual alone."""

import shutil
from pathlib import Path

import manual
from build import HERE, TOP, WORK, Build, output, time_of_sources
from licences import licences


def pack(tree: Path, directory: Path) -> list[Path]:
    """Packs a directory under its name. The same files give the same archive."""
    archive = directory / f"{tree.name}.tar.gz"
    same = ["--sort=name", f"--mtime=@{time_of_sources()}", "--owner=0", "--group=0", "--numeric-owner", "--mode=u+w,go-w,a+rX"]
    output("tar", *same, "-czf", archive, "-C", tree.parent, tree.name)
    shutil.rmtree(tree)
    return [archive]


def tarball(build: Build) -> list[Path]:
    tree = build.work / f"coreline-{build.plain_version}-linux-{build.machine.name}"
    shutil.rmtree(tree, ignore_errors=True)
    documents = tree / "share/doc/coreline"
    shutil.copytree(manual.site(), documents / "manual")
    (documents / "third-party-licences").write_text(licences(TOP, build.machine.name))
    for name in ("LICENSE", "CHANGELOG.md", "scripts/prometheus-alerts.yml", "scripts/grafana-dashboard.json"):
        shutil.copy(TOP / name, documents)
    shutil.copytree(HERE / "fixtures/examples", documents / "examples/fixtures")
    for name in ("compose.yaml", "debian/coreline.service"):
        shutil.copy(HERE / name, documents / "examples")
    (tree / "bin").mkdir()
    shutil.copy(build.program, tree / "bin")
    # Not in bin, where they would hide those of a Kafka installation.
    build.link_tools(tree / "kafka-tools", "../bin/coreline")
    build.write_manual_pages(tree / "share")
    return pack(tree, build.directory)


def manual_tarball(directory: Path, version: str) -> list[Path]:
    tree = WORK / f"coreline-manual-{version.replace('~', '-')}"
    shutil.rmtree(tree, ignore_errors=True)
    return pack(shutil.copytree(manual.site(), tree), directory)
