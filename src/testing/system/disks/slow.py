"""One core with 2 disks: measures the latency on one while the other is slow. Healthy and slow periods alternate."""

import subprocess
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from system.disks.load import Writer, quantile_ms
from system.disks.machine import Disk, Nodes, eventually, new_image
from harness.nodes import attempt, run

ROUNDS, PERIOD_S, RATE = 6, 3, 500
RATIO_MAX = 1.2


def _write(servers: str, topic: str) -> list[tuple[float, float]]:
    # An idempotent producer uses a whole core while it waits with 5 requests in flight.
    writer = Writer(servers, topic, RATE, is_idempotent=False)
    time.sleep((2 * ROUNDS + 1) * PERIOD_S + 1)
    writer.finish()
    writer.check()
    return writer.times


def measure(stack: ExitStack, home: Path) -> None:
    flag, served = home / "is-slow", home / "fuse"
    served.mkdir()
    # In memory: on one real disk, a flush of either image would wait for the writes to the other.
    images = home / "images"
    images.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=2g", "images", images)
    stack.callback(attempt, "umount", "--lazy", images)
    server = subprocess.Popen([home.with_name("slow-file"), new_image(images / "slow.image", "ext4"), flag, served])
    stack.callback(server.wait)
    stack.callback(attempt, "umount", "--lazy", served)
    eventually("the file is served", (served / "disk").exists)
    disks = [Disk(stack, home / "slow", served / "disk"), Disk(stack, home / "healthy", new_image(images / "healthy.image", "ext4"))]
    nodes = Nodes(stack, home, [disk.path for disk in disks])
    for disk in disks:
        nodes.tool("topics", "--create", "--topic", disk.path.name, "--config", "segment.bytes=1073741824")
        nodes.place(disk.path.name, [1], disk.path)
    # A process for each, so that a burst of acknowledgements for one does not hold up the other.
    pool = stack.enter_context(ProcessPoolExecutor(len(disks)))
    writing = [pool.submit(_write, nodes.servers, disk.path.name) for disk in disks]
    time.sleep(PERIOD_S)
    spans: dict[bool, list[tuple[float, float]]] = {False: [], True: []}
    for is_slow in (True, False) * ROUNDS:
        flag.touch() if is_slow else flag.unlink()
        began = time.monotonic()
        time.sleep(PERIOD_S)
        spans[is_slow].append((began, time.monotonic()))
    writers = [one.result() for one in writing]
    print("| Disk | p50 | p99 | p50 while one is slow | p99 while one is slow |")
    for disk, times in zip(disks, writers):
        cells = [f"{quantile_ms(times, quantile, spans[is_slow]):.2f} ms" for is_slow in (False, True) for quantile in (0.5, 0.99)]
        print(f"| {disk.path.name} | " + " | ".join(cells) + " |")
    if quantile_ms(writers[0], 0.5, spans[True]) < 40:
        raise RuntimeError("the slow disk was not slow")
    ratio = quantile_ms(writers[1], 0.99, spans[True]) / quantile_ms(writers[1], 0.99, spans[False])
    print(f"p99 on the healthy disk: {ratio:.2f} times as high; the goal is at most {RATIO_MAX}", flush=True)
