"""Makes tests of the programs `FEATURE/cases/*.py`: ordinary mistakes of operators and clients, on real nodes.

Each program says at its top what it expects, and exits with 0 if that holds. With CONTROL=1 it leaves out its mistake, and must pass, too.
A program is one rotating test, unless it has a line that lists its tests, with semicolons between them:

    # tests: quick; rotating jvm --java; long=2 root seaweedfs

    quick, rotating, long=MINUTES    the first word: the test runs on every commit, on 1 in 10, or with --long
    root, jvm, alone                 further markers
    xfail                            it must fail, because of a known fault that a comment names
    jq, mkfs, nft, nginx             a tool that the program needs
    seaweedfs                        the object store is a bucket of SeaweedFS, and not a directory; it needs FUSE, and WEED may name the binary
    --FLAG, argument=WORD            an argument of the program
    NAME=VALUE                       an environment variable

The last 3 kinds are part of the test's name, such as `points_in_time[seaweedfs]`.
"""

import os
import re
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from harness import tools

CONTROL = bool(os.environ.get("CONTROL"))


def seaweedfs():
    if not os.access("/dev/fuse", os.W_OK):
        raise tools.Unavailable("needs FUSE")
    return {"STORE": "s3", "WEED": tools.seaweedfs()}


# Each installs a tool, and may return environment variables for the program.
NEEDS = {
    "jq": lambda: tools.apt("jq=jq", "curl=curl"),
    "mkfs": lambda: tools.apt("mkfs.ext4=e2fsprogs", "mkfs.xfs=xfsprogs"),
    "nft": lambda: tools.apt("nft=nftables", "ip=iproute2"),
    "nginx": lambda: {"NGINX": os.environ.get("NGINX") or tools.nginx()},
    "seaweedfs": seaweedfs,
}


@dataclass
class Variant:
    """One test of a program."""

    program: Path
    marks: list[pytest.MarkDecorator] = field(default_factory=list)
    needs: list[str] = field(default_factory=list)
    arguments: list[str] = field(default_factory=list)
    env: dict[str, str] = field(default_factory=dict)

    @property
    def name(self):
        labels = [word.lstrip("-") for word in self.arguments] + [f"{name}-{value}".lower() for name, value in self.env.items()]
        labels += [need for need in self.needs if need == "seaweedfs"]
        return self.program.stem + (f"[{'-'.join(labels)}]" if labels else "")

    def run(self, programs):
        env = dict(self.env)
        for need in self.needs:
            env |= NEEDS[need]() or {}
        programs.run(self.program, *self.arguments, *(["--control"] if CONTROL else []), env=env)


class Run(pytest.Function):
    def reportinfo(self):
        """Reports name the program, and not this file."""
        return self.path, 0, self.name


class Case(pytest.File):
    def collect(self):
        line = re.search(r"^# tests:(.*)", self.path.read_text(encoding="utf-8"), re.M)
        for text in line[1].split(";") if line else ["rotating"]:
            variant = self.parse(text.strip())
            test = Run.from_parent(self, name=variant.name, callobj=variant.run)
            for mark in variant.marks:
                test.add_marker(mark)
            yield test

    def parse(self, text):
        if not re.match(r"(quick|rotating|long=\d+)( |$)", text):
            raise self.CollectError(f"the test {text!r} must begin with quick, rotating or long=MINUTES; see {__file__}")
        variant = Variant(self.path)
        for word in text.removeprefix("quick").split():
            match word.split("=", 1):
                case ["rotating" | "root" | "jvm" | "alone"]:
                    variant.marks.append(getattr(pytest.mark, word))
                case ["long", minutes]:
                    variant.marks.append(pytest.mark.long(minutes=int(minutes)))
                case ["xfail"]:
                    variant.marks.append(pytest.mark.xfail(not CONTROL, reason="a known fault, which the program describes", strict=True))
                case _ if word in NEEDS:
                    variant.needs.append(word)
                case _ if word.startswith(("--", "argument=")):
                    variant.arguments.append(word.removeprefix("argument="))
                case [name, value] if name.isupper():
                    variant.env[name] = value
                case _:
                    raise self.CollectError(f"the test {text!r} has the unknown word {word!r}; see {__file__}")
        return variant


# It replaces pytest's own collector, which would import a program that is named on the command line, and so run it.
@pytest.hookimpl(wrapper=True)
def pytest_collect_file(file_path, parent):
    collectors = yield
    return [Case.from_parent(parent, path=file_path)] if file_path.match("cases/*.py") else collectors
