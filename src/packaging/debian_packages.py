"""Makes the Debian packages of the files in package_files.py."""

import hashlib
import os
from email.utils import formatdate
from pathlib import Path
from time import gmtime

from build import HERE, Build, output, time_of_sources, workspace
from package_files import NAMES, Tree, fill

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


class Package(Tree):
    """The files of a package, with those that Debian requires."""

    def __init__(self, tree: Path, name: str, version: str, written: int) -> None:
        super().__init__(tree, name)
        self.version, self.written = version, written
        self.add(f"{self.documents}/copyright", COPYRIGHT.format(year=gmtime(written).tm_year).encode())
        changelog = f"{name} ({version}) stable; urgency=medium\n\n  * What has changed: /usr/share/doc/coreline/CHANGELOG.md.gz\n\n"
        self.add_packed(f"{self.documents}/changelog", f"{changelog} -- {MAINTAINER}  {formatdate(written)}\n".encode())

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
    # It would prefer a library of /etc/ld.so.conf, which may belong to no package.
    search = [f"-S{machine.root}"] if machine.is_foreign else [f"-l/{library.parent}" for library in machine.libraries(build.program)]
    said = output("dpkg-shlibdeps", *search, "-O", build.program, directory=work, DEB_HOST_ARCH=machine.debian_name)
    return said.removeprefix("shlibs:Depends=")


def packages(build: Build) -> list[Path]:
    """Makes both packages, and returns their files."""
    coreline, tools = (Package(build.work / "deb" / name, name, build.version, time_of_sources()) for name in NAMES)
    fill(coreline, tools, build, "vendor-completions")
    coreline.add("usr/share/lintian/overrides/coreline", LINTIAN_OVERRIDES)
    for name in ("config", "postinst", "prerm", "postrm"):
        coreline.add(f"DEBIAN/{name}", (HERE / "debian" / name).read_bytes(), 0o755)
    coreline.add("DEBIAN/templates", (HERE / "debian/templates").read_bytes())
    return [
        coreline.build(
            build.directory, build.machine.debian_name, f"{needed_libraries(build)}, adduser, ca-certificates, debconf (>= 0.5) | debconf-2.0", CORELINE
        ),
        tools.build(build.directory, "all", f"coreline (>= {build.version})", TOOLS),
    ]
