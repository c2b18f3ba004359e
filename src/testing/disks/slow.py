"""One core with 2 disks: measures the latency on one while the other is slow. Healthy and slow periods alternate."""

from __future__ import annotations

import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from load import Writer
from machine import Disk, Node, eventually, new_image, run

ROUNDS, PERIOD_S, RATE = 10, 3, 500
RATIO_MAX = 1.2


def measure(stack: ExitStack, binary: Path, home: Path) -> None:
    flag, served = home / "is-slow", home / "fuse"
    served.mkdir()
    server = subprocess.Popen([home.with_name("slow-file"), new_image(home / "slow.image", "ext4"), flag, served])
    stack.callback(server.wait)
    stack.callback(run, "umount", "--lazy", served, check=False)
    eventually("the file is served", (served / "disk").exists)
    disks = [Disk(stack, home / "slow", served / "disk"), Disk(stack, home / "healthy", new_image(home / "healthy.image", "ext4"))]
    node = Node(stack, binary, home, 1, 1, [disk.path for disk in disks])
    node.start()
    node.wait_until_ready()
    for disk in disks:
        node.tool("topics", "--create", "--topic", disk.path.name, "--config", "segment.bytes=1073741824")
        node.place(disk.path.name, [1], disk.path)
    writers = [Writer(node.address, disk.path.name, RATE) for disk in disks]
    time.sleep(PERIOD_S)
    spans: dict[bool, list[tuple[float, float]]] = {False: [], True: []}
    for is_slow in (True, False) * ROUNDS:
        flag.touch() if is_slow else flag.unlink()
        began = time.monotonic()
        time.sleep(PERIOD_S)
        spans[is_slow].append((began, time.monotonic()))
    for writer in writers:
        writer.finish()
        writer.check()
    print("| Disk | p50 | p99 | p50 while one is slow | p99 while one is slow |")
    for disk, writer in zip(disks, writers):
        cells = [f"{writer.quantile_ms(quantile, spans[is_slow]):.2f} ms" for is_slow in (False, True) for quantile in (0.5, 0.99)]
        print(f"| {disk.path.name} | " + " | ".join(cells) + " |")
    if writers[0].quantile_ms(0.5, spans[True]) < 40:
        raise RuntimeError("the slow disk was not slow")
    ratio = writers[1].quantile_ms(0.99, spans[True]) / writers[1].quantile_ms(0.99, spans[False])
    print(f"p99 on the healthy disk: {ratio:.2f} times as high; the goal is at most {RATIO_MAX}", flush=True)
