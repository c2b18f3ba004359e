"""Counts what reaches a block device: flushes.py DIRECTORY FILE_SYSTEM…. See scripts/bench/flushes.

A loop device has a write cache, but no forced unit access (FUA). So the kernel follows each write that asks for FUA, such as the commit
record of a file system's journal, with a flush of its own.
"""

import mmap
import os
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from harness.nodes import Node, http_get, run, until

KIB, MIB = 1 << 10, 1 << 20
MAKE = {
    "ext4": "mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0",
    "xfs": "mkfs.xfs -q",
    "ext4-no-journal": "mkfs.ext4 -q -O ^has_journal -E lazy_itable_init=0",
}
WRITES, WRITE_BYTES = 256, 128 * KIB
JOURNAL_BYTES = 64 * MIB
# The size of a batch, the number of requests, and further options of the load generator.
ALONE = ("--in-flight", 1, "--partitions", 1)
LOADS: dict[str, tuple[int, int, tuple[object, ...]]] = {
    "1 KiB": (KIB, 2000, ALONE),
    "16 KiB": (16 * KIB, 1000, ALONE),
    "60 KiB": (60 * KIB, 500, ALONE),
    "68 KiB": (68 * KIB, 500, ALONE),
    "128 KiB": (128 * KIB, 500, ALONE),
    "900 KiB": (900 * KIB, 100, ALONE),
    "128 KiB, 4 producers": (128 * KIB, 1000, ("--connections", 4, "--partitions", 12)),
}


@contextmanager
def mounted(home: Path, kind: str) -> Iterator[Path]:
    image, root = home / "image", home / kind
    root.mkdir()
    run("truncate", "--size", "2G", image)
    run(*MAKE[kind].split(), image)
    run("mount", "-o", "loop,noatime", image, root)
    try:
        yield root
    finally:
        run("umount", root)
        image.unlink()


def count(root: Path, work: Callable[[], object]) -> tuple[int, int]:
    """Returns the flushes and the written bytes of the device under `root` during `work`."""
    device = root.stat().st_dev
    stat = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    run("sync", "--file-system", root)
    before = stat.read_text().split()
    work()
    added = [int(after) - int(earlier) for earlier, after in zip(before, stat.read_text().split(), strict=True)]
    return added[15], added[6] * 512


def write_file(path: Path, way: str) -> None:
    file = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_DIRECT | (os.O_DSYNC if way == "append, O_DSYNC" else 0))
    block, ahead = mmap.mmap(-1, WRITE_BYTES), mmap.mmap(-1, 4 * MIB)
    if way == "after fallocate":
        os.posix_fallocate(file, 0, WRITES * WRITE_BYTES)
    for at in range(0, WRITES * WRITE_BYTES, WRITE_BYTES):
        if way == "after writing zeros" and at % len(ahead) == 0:
            os.pwrite(file, ahead, at)
        os.pwrite(file, block, at)
        if way != "append, O_DSYNC":
            os.fdatasync(file)
    os.close(file)


def ways_to_write(root: Path) -> None:
    path = root / "file"
    for way in ("append", "overwrite", "append, O_DSYNC", "after fallocate", "after writing zeros"):
        if way != "overwrite":
            path.unlink(missing_ok=True)
        flushes, written = count(root, partial(write_file, path, way))
        print(f"| {root.name} | file: {way} | | {flushes / WRITES:.2f} | {written / WRITES / WRITE_BYTES:.2f} |", flush=True)
    path.unlink()


def commits(node: Node) -> list[int]:
    """Returns the numbers of group commits and of direct writes."""
    lines = http_get(node.http_address, "/metrics").splitlines()
    return [sum(int(line.split()[-1]) for line in lines if line.startswith(f"coreline_{name}")) for name in ("group_commits", "direct_writes")]


def loads(home: Path, root: Path) -> list[str]:
    """Returns the problems."""
    settings = {"log.dirs": root / "data", "coreline.cores": 1, "coreline.journal.bytes": JOURNAL_BYTES, "coreline.http.listener": "127.0.0.1:0"}
    node, problems = Node(home, f"node-{root.name}", settings).start(), []
    try:
        until("the journal is filled with zeros", lambda: sum(file.stat().st_blocks * 512 for file in root.glob("data/journal/*/*.journal")) >= JOURNAL_BYTES)
        for number, (name, (size, requests, options)) in enumerate(LOADS.items()):
            sizes = (word for option in ("--record-size", "--batch-bytes", "--request-bytes") for word in (option, size))
            produce = partial(node.run, "bench", "produce", "--topic", f"t{number}", "--warmup", 0, *sizes, *options, "--bytes")
            # The first writes create the files of the partitions.
            produce(min(requests, 24) * size)
            before = commits(node)
            flushes, written = count(root, partial(produce, requests * size))
            grouped, direct = (after - earlier for earlier, after in zip(before, commits(node), strict=True))
            path = f"{grouped} group commits, {direct} direct writes"
            print(f"| {root.name} | node: {name} | {path} | {flushes / requests:.2f} | {written / requests / size:.2f} |", flush=True)
            # The margin is for the flushes to the segment.
            if size == KIB and flushes > 1.1 * grouped or options == ALONE and flushes < requests:
                problems.append(f"{root.name}, {name}: {flushes} flushes for {requests} requests in {path}")
    finally:
        node.end()
    return problems


def main(home: Path, kinds: list[str]) -> None:
    problems = []
    print("| file system | writer | path | flushes per write or request | device bytes per byte |\n| --- | --- | --- | ---: | ---: |")
    for kind in kinds:
        with mounted(home, kind) as root:
            ways_to_write(root)
            problems += loads(home, root)
    sys.exit("\n".join(problems) or None)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="flushes-", dir=sys.argv[1]) as folder:
        main(Path(folder), sys.argv[2:])
