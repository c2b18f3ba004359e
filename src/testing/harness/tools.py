"""Programs of other projects that tests need. Each is installed on its first use, below `target/tools` if that is possible."""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.paths import TOOLS, TOP


class Unavailable(Exception):
    """This machine or this user cannot have a tool. A test that needs it is skipped with this message."""


@contextmanager
def _locked(name: str) -> Iterator[None]:
    TOOLS.mkdir(parents=True, exist_ok=True)
    with (TOOLS / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def call(*words: object, cwd: Path = TOP) -> None:
    """Runs a step of an installation. Its output goes to standard error."""
    subprocess.run([str(word) for word in words], cwd=cwd, stdin=subprocess.DEVNULL, stdout=2, check=True)


def cached(name: str, fill: Callable[[Path], object], *inputs: Path | str) -> Path:
    """Returns a directory that `fill` has filled. It starts again from an empty one when an input, a file or a text, has changed."""
    home, stamp = TOOLS / name, TOOLS / f"{name}.stamp"
    digest = hashlib.sha256(b"\0".join(each.read_bytes() if isinstance(each, Path) else each.encode() for each in inputs)).hexdigest()
    with _locked(name):
        if not (home.exists() and stamp.exists() and stamp.read_text() == digest):
            stamp.unlink(missing_ok=True)
            shutil.rmtree(home, ignore_errors=True)
            home.mkdir()
            fill(home)
            stamp.write_text(digest)
    return home


def apt(*packages: str) -> None:
    """Installs Debian packages, which are named as for `scripts/apt-install`. It never uses sudo, because no test can ask first."""
    script = TOP / "scripts/apt-install"
    if missing := subprocess.check_output([script, "--missing", *packages], text=True).strip():
        if os.geteuid() != 0 or not shutil.which("apt-get"):
            raise Unavailable(f"needs packages: scripts/apt-install {missing}")
        with _locked("apt"):
            call(script, *packages)


def unpacked(program: str, *packages: str) -> Path:
    """Returns a program, such as `usr/sbin/nginx`, from the PATH or from the first of the Debian packages that exists.

    Unpacking a package needs no root, and starts no server.
    """
    if found := shutil.which(Path(program).name):
        return Path(found)
    if not shutil.which("apt-get"):
        raise Unavailable(f"needs {Path(program).name} on the PATH")

    def fill(home: Path) -> None:
        (home / "lists/partial").mkdir(parents=True)
        get = ["apt-get", "-qq", "-o", "APT::Sandbox::User=root", "-o", f"Dir::State::Lists={home}/lists", "-o", f"Dir::Cache={home}"]
        call(*get, "update")
        if not any(subprocess.run([*get, "download", name], cwd=home, capture_output=True).returncode == 0 for name in packages[:-1]):
            call(*get, "download", packages[-1], cwd=home)
        call("dpkg-deb", "-x", *home.glob("*.deb"), home)

    return cached(packages[0], fill) / program


def conda(name: str, *packages: str) -> Path:
    """Returns the directory with the programs of these packages of conda-forge."""

    def fill(home: Path) -> None:
        if not shutil.which("micromamba"):
            raise Unavailable(f"needs micromamba, to install {' '.join(packages)}")
        call("micromamba", "create", "-q", "-y", "-p", home / "env", "-c", "conda-forge", *packages)

    return cached(name, fill, *packages) / "env/bin"


def keycloak() -> Path:
    """Returns the directory of Keycloak's distribution. It writes there, so run a copy."""
    artifact = "org.keycloak:keycloak-quarkus-dist:26.7.3:tar.gz"

    def fill(home: Path) -> None:
        # Maven does not lock its local repository.
        call("flock", TOOLS / "maven.lock", "mvn", "-q", "-B", "dependency:copy", f"-Dartifact={artifact}", f"-DoutputDirectory={home}", cwd=home)
        (archive,) = home.glob("*.tar.gz")
        call("tar", "-xf", archive, "--strip-components=1", cwd=home)
        archive.unlink()

    return cached("keycloak", fill, artifact)


def nginx() -> Path:
    return unpacked("usr/sbin/nginx", "nginx")


def promtool() -> Path:
    """From Debian 13 on, it has a package of its own."""
    return unpacked("usr/bin/promtool", "promtool", "prometheus")


def seaweedfs() -> Path:
    return Path(os.environ.get("WEED") or shutil.which("weed") or conda("seaweedfs", "seaweedfs=4.18") / "weed")


def shellcheck() -> Path:
    return unpacked("usr/bin/shellcheck", "shellcheck")


if __name__ == "__main__":
    # Prints the path of a tool for a script, or nothing if it is unavailable.
    try:
        print({"promtool": promtool, "shellcheck": shellcheck}[sys.argv[1]]())
    except Unavailable as reason:
        print(f"skipped: a check that {reason}", file=sys.stderr)
