"""What all artefacts are made of: a stripped program, the machine that it is for, and the version."""

import os
import re
import subprocess
import tomllib
from dataclasses import dataclass
from pathlib import Path
from time import gmtime, strftime, time

HERE = Path(__file__).resolve().parent
TOP = HERE.parents[1]
WORK = TOP / "target/package/work"
# By the field e_machine of an ELF file: the names of Linux and Rust, and those of Debian and of images.
MACHINES = {62: ("x86_64", "amd64"), 183: ("aarch64", "arm64")}


def output(*command: object, directory: Path = TOP, **variables: str) -> str:
    """Returns what a command prints. It must succeed."""
    words = [str(word) for word in command]
    done = subprocess.run(words, cwd=directory, env=os.environ | variables, capture_output=True, text=True)
    if done.returncode != 0:
        raise SystemExit(f"{' '.join(words)}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout.strip()


def git(*arguments: str, top: Path = TOP) -> str:
    """Returns what Git prints; nothing if it fails, as it does for sources that are not a clone."""
    return subprocess.run(["git", *arguments], cwd=top, capture_output=True, text=True).stdout.strip()


def workspace(top: Path = TOP) -> dict[str, str]:
    """Returns what Cargo.toml says about all packages: `version`, and `repository` if the owner has set it."""
    return dict(tomllib.loads((top / "Cargo.toml").read_text())["workspace"]["package"])


def time_of_sources() -> int:
    return int(git("log", "-1", "--format=%ct") or time())


def package_version(release: str) -> str:
    """Returns the version of the packages. Between releases it has the time of the commit, so that a later one upgrades it.

    Then the program has the version of the next release, before which `dpkg` sorts everything with `~`.
    """
    is_release = f"v{release}" in git("tag", "--points-at", "HEAD").split()
    return release if is_release else release + strftime("~%Y%m%d%H%M%S", gmtime(time_of_sources()))


@dataclass(frozen=True)
class Machine:
    """The kind of machine that a program is for, which may be another than this one."""

    name: str
    debian_name: str
    # Has its libraries.
    root: Path = Path("/")

    @staticmethod
    def of(binary: Path) -> Machine:
        with binary.open("rb") as file:
            header = file.read(20)
        names = MACHINES.get(int.from_bytes(header[18:], "little")) if header.startswith(b"\x7fELF") else None
        if names is None:
            raise SystemExit(f"{binary} is not a Linux program for x86-64 or 64-bit ARM: name a binary of Coreline")
        if names[0] == os.uname().machine:
            return Machine(*names)
        if names[0] != "aarch64":
            raise SystemExit(f"{binary} is for {names[0]}, and this machine is {os.uname().machine}: package it on {names[0]}")
        subprocess.run([TOP / "scripts/apt-install", "qemu-aarch64=qemu-user", "aarch64-linux-gnu-strip=binutils-aarch64-linux-gnu"], check=True)
        return Machine(*names, Path(output(TOP / "scripts/packaging/arm-root")))

    @property
    def is_foreign(self) -> bool:
        return self.root != Path("/")

    @property
    def emulator(self) -> list[str]:
        """The words before a command line that run it here."""
        return [f"qemu-{self.name}", "-L", str(self.root)] if self.is_foreign else []

    def libraries(self, program: Path) -> list[Path]:
        """Returns the loader and the shared libraries of a program, as paths below `root`."""
        loader = re.search(r"program interpreter: (\S+)]", output("readelf", "--program-headers", program, LC_ALL="C"))
        # Ubuntu's servers come with a static BusyBox.
        if not loader:
            return []
        # An image has no cache of the loader, so it would not find a library that ldd names, such as that of a compiler in /opt.
        command = [*self.emulator, "-E", "LD_TRACE_LOADED_OBJECTS=1"] if self.is_foreign else [loader[1], "--inhibit-cache", "--list"]
        said = output(*command, program.absolute(), LD_LIBRARY_PATH="")
        if "not found" in said:
            raise SystemExit(f"{program} needs libraries that {self.root} lacks:\n{said}")
        return [Path(path) for path in re.findall(r"/(\S+) \(0x", said)]


@dataclass(frozen=True)
class Build:
    """A stripped program, and the directory for what is made of it."""

    program: Path
    machine: Machine
    directory: Path
    version: str

    @staticmethod
    def of(binary: Path, directory: Path) -> Build:
        machine = Machine.of(binary)
        program = WORK / machine.name / "coreline"
        program.parent.mkdir(parents=True, exist_ok=True)
        output(f"{machine.name}-linux-gnu-strip" if machine.is_foreign else "strip", "-o", program, binary)
        return Build(program, machine, directory, package_version(output(*machine.emulator, program, "--version").split()[1]))

    @property
    def work(self) -> Path:
        return self.program.parent

    @property
    def plain_version(self) -> str:
        """The version without `~`, which tags of images may not have."""
        return self.version.replace("~", "-")

    def write_manual_pages(self, share: Path) -> None:
        """Adds manual pages and completions, which the program itself writes."""
        output(*self.machine.emulator, self.program, "manual", share)
        # A long choice of flags, <--one|--two|…>, has no place where man could break the line.
        for page in (share / "man/man1").iterdir():
            page.write_text(re.sub(r"<\\fB\S+>", lambda choice: choice[0].replace("|", " | "), page.read_text()))

    def link_tools(self, directory: Path, target: str) -> None:
        """Fills a directory with links that have the names of Kafka's tools."""
        output(TOP / "scripts/install-links", directory, CORELINE_BIN=str(self.program))
        for link in directory.iterdir():
            link.unlink()
            link.symlink_to(target)
