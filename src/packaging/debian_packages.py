"""Makes two Debian packages: `coreline` has the program and its service, `coreline-kafka-tools` the names of Kafka's tools.

The second one is apart because distributions of Kafka install commands with the same names.
"""

import gzip
import hashlib
import os
import shutil
from email.utils import formatdate
from pathlib import Path
from time import gmtime

import manual
from build import HERE, TOP, Build, output, time_of_sources, workspace
from licences import licences

MAINTAINER = f"{os.environ.get('DEBFULLNAME') or 'Coreline'} <{os.environ.get('DEBEMAIL') or 'coreline@example.org'}>"

CORELINE = """\
Section: net
Suggests: coreline-kafka-tools, prometheus
Description: broker for Kafka's protocol, durable on every acknowledgement
 Coreline stores streams of records, and speaks the protocol of Apache Kafka:
 its clients, Connect and Streams work with it unmodified. Each core serves
 its own partitions, and an acknowledged record is on the disk.
 .
 The service starts with the installation, for programs on this machine only,
 at 127.0.0.1:9092.
"""

TOOLS = """\
Section: net
Conflicts: confluent-kafka, confluent-server
Description: command line tools of Kafka, without a Java VM
 kafka-topics, kafka-console-producer, kafka-consumer-groups and the others,
 with and without .sh. They take the flags of Kafka's own tools, print what
 these print, and work with any broker for Kafka's protocol.
"""

COPYRIGHT = """\
Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/

Files: *
Copyright: {year} the authors of Coreline
License: Apache-2.0
Comment: What else is compiled into the program, and the licences of that, is in
 /usr/share/doc/coreline/third-party-licences.gz.

License: Apache-2.0
 The licence is in /usr/share/common-licenses/Apache-2.0 on Debian systems.
"""

LINTIAN_OVERRIDES = b"""\
# The program has no libyaml. Lintian looks for one of its messages, which the crate yaml-rust2 has, too.
coreline: embedded-library libyaml *usr/bin/coreline*
"""


class Package:
    """The files of a package, in a directory that is laid out as the system is."""

    def __init__(self, tree: Path, name: str, version: str, written: int) -> None:
        shutil.rmtree(tree, ignore_errors=True)
        self.tree, self.name, self.version, self.written = tree, name, version, written
        self.documents = f"usr/share/doc/{name}"
        self.add(f"{self.documents}/copyright", COPYRIGHT.format(year=gmtime(written).tm_year).encode())
        changelog = f"{name} ({version}) stable; urgency=medium\n\n  * What has changed: /usr/share/doc/coreline/CHANGELOG.md.gz\n\n"
        self.add_packed(f"{self.documents}/changelog", f"{changelog} -- {MAINTAINER}  {formatdate(written)}\n".encode())

    def add(self, path: str, content: bytes, mode: int = 0o644) -> None:
        file = self.tree / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        file.chmod(mode)

    def add_packed(self, path: str, content: bytes) -> None:
        self.add(f"{path}.gz", gzip.compress(content, mtime=0))

    def link(self, path: str, target: str) -> None:
        (self.tree / path).parent.mkdir(parents=True, exist_ok=True)
        (self.tree / path).symlink_to(target)

    def files(self) -> list[Path]:
        return sorted(path for path in self.tree.rglob("*") if path.is_file() and not path.is_symlink() and self.tree / "DEBIAN" not in path.parents)

    def build(self, directory: Path, architecture: str, depends: str, fields: str) -> Path:
        """Writes what dpkg wants to know, and packs everything. Returns the file."""
        files = self.files()
        size = sum(-(-file.stat().st_size // 1024) for file in files)
        control = f"Package: {self.name}\nVersion: {self.version}\nArchitecture: {architecture}\nMaintainer: {MAINTAINER}\n"
        control += f"Installed-Size: {size}\nDepends: {depends}\nPriority: optional\n"
        if repository := workspace().get("repository"):
            control += f"Homepage: {repository}\n"
        control += fields
        sums = [f"{hashlib.md5(file.read_bytes()).hexdigest()}  {file.relative_to(self.tree)}\n" for file in files]
        settings = [f"/{file.relative_to(self.tree)}\n" for file in files if file.is_relative_to(self.tree / "etc")]
        self.add("DEBIAN/control", control.encode())
        self.add("DEBIAN/md5sums", "".join(sums).encode())
        if settings:
            self.add("DEBIAN/conffiles", "".join(settings).encode())
        for path in self.tree.rglob("*"):
            if path.is_dir():
                path.chmod(0o755)
        package = directory / f"{self.name}_{self.version}_{architecture}.deb"
        # The times of files are those of the commit: the same sources give the same package.
        output("dpkg-deb", "--root-owner-group", "--build", self.tree, package, SOURCE_DATE_EPOCH=str(self.written))
        return package


def needed_libraries(build: Build) -> str:
    """Returns the packages with the shared libraries that the program needs, with their versions."""
    work, machine = build.work, build.machine
    (work / "debian").mkdir(parents=True, exist_ok=True)
    (work / "debian/control").write_text("Source: coreline\n\nPackage: coreline\nArchitecture: any\n")
    foreign = [f"-S{machine.root}"] if machine.is_foreign else []
    said = output("dpkg-shlibdeps", *foreign, "-O", build.program, directory=work, DEB_HOST_ARCH=machine.debian_name)
    return said.removeprefix("shlibs:Depends=")


def packages(build: Build) -> list[Path]:
    """Makes both packages, and returns their files."""
    coreline, tools = (Package(build.work / "deb" / name, name, build.version, time_of_sources()) for name in ("coreline", "coreline-kafka-tools"))
    coreline.add("usr/bin/coreline", build.program.read_bytes(), 0o755)
    for unit in ("coreline.service", "coreline-tune.service"):
        coreline.add(f"usr/lib/systemd/system/{unit}", (HERE / "debian" / unit).read_bytes())
    coreline.add("etc/coreline/server.properties", (HERE / "debian/server.properties").read_bytes())
    coreline.add("usr/share/lintian/overrides/coreline", LINTIAN_OVERRIDES)
    for name in ("postinst", "prerm", "postrm"):
        coreline.add(f"DEBIAN/{name}", (HERE / "debian" / name).read_bytes(), 0o755)
    add_documents(coreline, build)
    add_manual(coreline, tools, build)
    add_tools(tools, build)
    return [
        coreline.build(build.directory, build.machine.debian_name, f"{needed_libraries(build)}, adduser, ca-certificates", CORELINE),
        tools.build(build.directory, "all", f"coreline (>= {build.version})", TOOLS),
    ]


def add_documents(coreline: Package, build: Build) -> None:
    documents = coreline.documents
    coreline.add_packed(f"{documents}/CHANGELOG.md", (TOP / "CHANGELOG.md").read_bytes())
    coreline.add_packed(f"{documents}/third-party-licences", licences(TOP, build.machine.name).encode())
    for file in (file for file in manual.site().rglob("*") if file.is_file()):
        coreline.add(f"{documents}/manual/{file.relative_to(manual.site())}", file.read_bytes())
    for example in ("prometheus-alerts.yml", "grafana-dashboard.json"):
        coreline.add(f"{documents}/examples/{example}", (TOP / "scripts" / example).read_bytes())


def add_manual(coreline: Package, tools: Package, build: Build) -> None:
    """Adds manual pages and completions."""
    share = build.work / "share"
    shutil.rmtree(share, ignore_errors=True)
    build.write_manual_pages(share)
    for page in (share / "man/man1").iterdir():
        package = tools if page.name.startswith("kafka-") else coreline
        package.add_packed(f"usr/share/man/man1/{page.name}", page.read_bytes())
    for shell in ("bash-completion", "fish", "zsh"):
        for file in (file for file in (share / shell).rglob("*") if file.is_file()):
            # On Debian, zsh looks for those of packages in a folder with a name of its own.
            path = str(file.relative_to(share)).replace("site-functions", "vendor-completions")
            coreline.add(f"usr/share/{path}", file.read_bytes())


def add_tools(tools: Package, build: Build) -> None:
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
