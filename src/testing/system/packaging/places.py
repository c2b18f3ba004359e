"""Where packages are tried: a copy-on-write view of this machine, and the unpacked files of a container image.

Everything here runs in mount, process and network namespaces that end with the test.
"""

import json
import os
import pwd
import resource
import subprocess
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

# Only turns a hang into a failure.
PATIENCE = 120

# Stands for systemctl, because systemd does not run in a namespace: notes what the packages' scripts ask for. The real one
# enables units without systemd.
SYSTEMCTL = """\
#!/bin/sh
echo "$*" >> /run/systemctl.calls
case "$*" in
  *--root=*) exec /usr/bin/systemctl.real "$@" ;;
  *is-enabled*) if [ -e /etc/systemd/system/multi-user.target.wants/coreline.service ]; then echo enabled; fi ;;
  *is-active*) exit 3 ;;
esac
"""


def run(*command: object, **options) -> str:
    """Runs a command, and returns what it prints. If it fails, the test does, with the command's errors."""
    words = [str(word) for word in command]
    if "input" not in options:
        options["stdin"] = subprocess.DEVNULL
    done = subprocess.run(words, text=True, timeout=PATIENCE, capture_output=True, **options)
    if done.returncode != 0:
        raise AssertionError(f"{' '.join(words)}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def check(what: str, is_true: bool, found: object = "") -> None:
    if not is_true:
        raise AssertionError(f"not true: {what}\n{found}")
    print(f"ok {what}", flush=True)


def users(root: Path) -> dict[str, tuple[int, int]]:
    """Returns the id and the group of each user of a system."""
    lines = [line.split(":") for line in (root / "etc/passwd").read_text().splitlines()]
    return {parts[0]: (int(parts[2]), int(parts[3])) for parts in lines}


@dataclass
class Place:
    """A directory that is the root of processes, and who they are."""

    root: Path
    user: int = 0
    group: int = 0
    directory: str = "/"
    environment: dict[str, str] = field(default_factory=lambda: {"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8"})
    limits: dict[int, int] = field(default_factory=dict)

    def mount_kernel(self) -> None:
        """Gives the processes what every system and every container has."""
        for name, arguments in {"proc": ["-t", "proc", "proc"], "dev": ["--rbind", "/dev"], "sys": ["--rbind", "/sys"]}.items():
            (self.root / name).mkdir(exist_ok=True)
            run("mount", *arguments, self.root / name)

    def enter(self) -> None:
        """Turns the calling process into one of this place."""
        for kind, limit in self.limits.items():
            # In some containers, not even root may raise them.
            with suppress(ValueError):
                resource.setrlimit(kind, (limit, limit))
        os.chroot(self.root)
        os.chdir(self.directory)
        os.setgroups([])
        os.setgid(self.group)
        os.setuid(self.user)

    def run(self, *command: object, **options) -> str:
        return run(*command, preexec_fn=self.enter, env=self.environment, **options)

    def start(self, command: list[str], log: Path, **environment: str) -> subprocess.Popen:
        """Starts a process, and goes on. It writes its messages to the file."""
        with log.open("ab") as messages:
            options = {"preexec_fn": self.enter, "env": self.environment | environment, "text": True}
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=messages, **options)


def this_machine(home: Path) -> Place:
    """Returns a view of this machine without Coreline. What is written there ends in `home`, and nothing here changes."""
    place = Place(home / "root")
    place.environment["DEBIAN_FRONTEND"] = "noninteractive"
    for name in ("root", "written", "work"):
        (home / name).mkdir()
    layers = f"lowerdir=/,upperdir={home}/written,workdir={home}/work"
    run("mount", "-t", "overlay", "overlay", "-o", layers, place.root)
    place.mount_kernel()
    run("mount", "-t", "tmpfs", "tmpfs", place.root / "run")
    place.run("dpkg", "--purge", "coreline-kafka-tools", "coreline")
    (place.root / "run/systemd/system").mkdir(parents=True)
    # The first keeps packages from starting services, the second makes dpkg list all manual pages after each change.
    for name in ("usr/sbin/policy-rc.d", "var/lib/man-db/auto-update"):
        (place.root / name).unlink(missing_ok=True)
    systemctl = place.root / "usr/bin/systemctl"
    systemctl.rename(f"{systemctl}.real")
    systemctl.write_text(SYSTEMCTL)
    systemctl.chmod(0o755)
    return place


def container(archive: Path, home: Path) -> tuple[Place, dict]:
    """Unpacks an image as a container runtime does. Returns the place, and the image's configuration."""
    layout = home / "layout"
    layout.mkdir()
    run("tar", "-xf", archive, "-C", layout)

    def described(part: dict) -> dict:
        return json.loads(blob(part).read_text())

    def blob(part: dict) -> Path:
        return layout / "blobs" / part["digest"].replace(":", "/")

    manifest = described(json.loads((layout / "index.json").read_text())["manifests"][0])
    config = described(manifest["config"])["config"]
    user, group = (int(number) for number in config["User"].split(":"))
    variables = dict(variable.split("=", 1) for variable in config["Env"])
    place = Place(home / "container", user, group, config["WorkingDir"], variables)
    place.root.mkdir()
    for layer in manifest["layers"]:
        run("tar", "-xf", blob(layer), "-C", place.root, "--same-owner", "--same-permissions", "--numeric-owner")
    place.mount_kernel()
    (place.root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    return place, config


def as_nobody(place: Place, directory: str) -> Place:
    """Returns the same place for an ordinary user, in a directory of his own."""
    nobody = pwd.getpwnam("nobody")
    (place.root / directory.lstrip("/")).mkdir(parents=True, exist_ok=True)
    os.chown(place.root / directory.lstrip("/"), nobody.pw_uid, nobody.pw_gid)
    return Place(place.root, nobody.pw_uid, nobody.pw_gid, directory, place.environment)
