"""The files of the packages for Debian and for RPM: `coreline` has the program and its service, `coreline-kafka-tools` Kafka's tools.

The second one is apart because distributions of Kafka install commands with the same names.
"""

import gzip
import shutil
from pathlib import Path

import manual
from build import HERE, TOP, Build
from licences import licences

NAMES = ("coreline", "coreline-kafka-tools")


class Tree:
    """The files of a package, in a directory that is laid out as the system is."""

    def __init__(self, tree: Path, name: str) -> None:
        shutil.rmtree(tree, ignore_errors=True)
        self.tree, self.name, self.documents = tree, name, f"usr/share/doc/{name}"

    def add(self, path: str, content: bytes, mode: int = 0o644) -> None:
        file = self.tree / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        file.chmod(mode)

    def add_packed(self, path: str, content: bytes) -> None:
        self.add(f"{path}.gz", gzip.compress(content, compresslevel=9, mtime=0))

    def link(self, path: str, target: str) -> None:
        (self.tree / path).parent.mkdir(parents=True, exist_ok=True)
        (self.tree / path).symlink_to(target)


def fill(coreline: Tree, tools: Tree, build: Build, zsh_folder: str) -> None:
    """Adds all files. `zsh_folder` names the folder in which the system's zsh looks for completions."""
    coreline.add("usr/bin/coreline", build.program.read_bytes(), 0o755)
    for unit in ("coreline.service", "coreline-tune.service"):
        coreline.add(f"usr/lib/systemd/system/{unit}", (HERE / "debian" / unit).read_bytes())
    coreline.add("etc/coreline/server.properties", (HERE / "debian/server.properties").read_bytes())
    add_documents(coreline, build)
    add_manual(coreline, tools, build, zsh_folder)
    add_tools(tools, build)


def add_documents(coreline: Tree, build: Build) -> None:
    documents = coreline.documents
    coreline.add_packed(f"{documents}/CHANGELOG.md", (TOP / "CHANGELOG.md").read_bytes())
    coreline.add_packed(f"{documents}/third-party-licences", licences(TOP, build.machine.name).encode())
    for file in (file for file in manual.site().rglob("*") if file.is_file()):
        coreline.add(f"{documents}/manual/{file.relative_to(manual.site())}", file.read_bytes())
    for example in ("prometheus-alerts.yml", "grafana-dashboard.json"):
        coreline.add(f"{documents}/examples/{example}", (TOP / "scripts" / example).read_bytes())


def add_manual(coreline: Tree, tools: Tree, build: Build, zsh_folder: str) -> None:
    """Adds manual pages and completions."""
    share = build.work / "share"
    shutil.rmtree(share, ignore_errors=True)
    build.write_manual_pages(share)
    for page in (share / "man/man1").iterdir():
        package = tools if page.name.startswith("kafka-") else coreline
        package.add_packed(f"usr/share/man/man1/{page.name}", page.read_bytes())
    for shell in ("bash-completion", "fish", "zsh"):
        for file in (file for file in (share / shell).rglob("*") if file.is_file()):
            path = str(file.relative_to(share)).replace("site-functions", zsh_folder)
            coreline.add(f"usr/share/{path}", file.read_bytes())


def add_tools(tools: Tree, build: Build) -> None:
    """Adds the names of Kafka's tools, each with its manual page."""
    links = build.work / "links"
    shutil.rmtree(links, ignore_errors=True)
    build.link_tools(links, "coreline")
    pages = tools.tree / "usr/share/man/man1"
    for name in sorted(link.name for link in links.iterdir()):
        tools.link(f"usr/bin/{name}", "coreline")
        page = f"{name.removesuffix('.sh')}.1.gz"
        if not (pages / page).is_file():
            raise SystemExit(f"{name} has no manual page: add it to `commands` in src/cli/kafka/mod.rs")
        if name.endswith(".sh"):
            tools.link(f"usr/share/man/man1/{name}.1.gz", page)
