"""The smoke test of a release: unpacks its tarball, and runs a node with a real client, through a kill and a restart.

    smoke.py TARBALL HOME

A program for another kind of machine runs under qemu-user. That shows that it is built and linked correctly, and computes the same
checksums and compression as the client. It does not test io_uring, which qemu-user lacks, or the weaker memory ordering of ARM.
"""

import re
import shlex
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

from build import Machine
from harness.nodes import SMALL_MEMORY, Failure, Node, run

TOPIC = "smoke"


def kcat(address: str, settings: Sequence[str], *words: str, input: str = "") -> str:
    return run("kcat", "-b", address, *(word for setting in settings for word in ("-X", setting)), *words, input=input)


def write(address: str) -> list[str]:
    """Writes records with each kind of compression, and returns them."""
    written = []
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        records = [f"{number}:{codec} {'value ' * number}" for number in range(100)]
        kcat(address, ["enable.idempotence=true"], "-P", "-t", TOPIC, "-K:", "-z", codec, input="\n".join(records) + "\n")
        written += records
    return written


def read(address: str, expected: list[str]) -> bool:
    """Returns whether a consumer group gets exactly these records."""
    said = kcat(address, ["check.crcs=true", "auto.offset.reset=earliest"], "-G", "readers", "-K:", "-e", "-q", TOPIC)
    return sorted(said.splitlines()) == sorted(expected)


def test(tarball: Path, home: Path) -> None:
    run("tar", "-xf", tarball, "-C", home, "--strip-components=1")
    machine = Machine.of(home / "bin/coreline")
    program = home / "run-coreline"
    program.write_text(f'#!/bin/sh\nexec {shlex.join([*machine.emulator, str(home / "bin/coreline")])} "$@"\n')
    program.chmod(0o755)
    node = Node(home, "node", SMALL_MEMORY, {"coreline.cores": "all", "group.initial.rebalance.delay.ms": 0}, binary=str(program)).start()
    run(*machine.emulator, home / "kafka-tools/kafka-topics.sh", "--bootstrap-server", node.address, "--create", "--topic", TOPIC, "--partitions", 4)
    written = write(node.address)
    node.kill()
    if not read(node.start().address, written):
        raise Failure(f"after a kill, the node has other records than it acknowledged\n{node.tail()}")
    if not read(node.address, write(node.address)):
        raise Failure(f"the group has not gone on at its committed offsets\n{node.tail()}")
    backend = re.search("io_uring|epoll", node.run("status"))
    node.stop()
    run(program, "log", "verify", node.data)
    print(f"ok {tarball.name} passes the smoke test {'under qemu-user' if machine.is_foreign else 'on this machine'}, with {backend and backend[0]}")


if __name__ == "__main__":
    place = Path(sys.argv[2]).absolute()
    shutil.rmtree(place, ignore_errors=True)
    place.mkdir(parents=True)
    test(Path(sys.argv[1]), place)
    shutil.rmtree(place)
