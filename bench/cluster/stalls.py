"""Measures what producers see while one node is stalled but not dead. Needs root, for a loop device."""

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.cluster.acknowledgements import Span, p99_ms, seconds_until_all_write
from bench.cluster.clusters import NODES, Cluster, eventually
from bench.cluster.interrupts import INTERRUPTS
from bench.cluster.options import Options
from bench.cluster.report import Values
from bench.cluster.writers import Writer

STALLED, PARTITIONS, RATE, RECORD_BYTES = NODES[2], 4, 200, 1000
# The replicas of each partition, by the role of the stalled node.
REPLICAS = {"follower": [[1, 2, STALLED], [2, 1, STALLED]] * (PARTITIONS // 2), "leader": [[STALLED, 1, 2]] * PARTITIONS}
# A client notices a silent leader only by its own timeout.
CLIENT = {
    "enable.idempotence": True,
    "socket.timeout.ms": 1500,
    "request.timeout.ms": 1400,
    "topic.metadata.refresh.interval.ms": 500,
    "retry.backoff.max.ms": 100,
}
# From this time after the start of a fault, latency should be back to normal.
SETTLED_S = 5


def _run(*command: str | Path) -> None:
    subprocess.run([str(word) for word in command], check=True, capture_output=True)


@contextmanager
def _own_disk(cluster: Cluster) -> Iterator[Path]:
    """Moves the data of the node to a file system of its own, which can be frozen."""
    data = cluster.pid_file(STALLED).parent / "data"
    image, outside = data.with_name("disk.image"), data.with_name("data.outside")
    cluster.end_node(STALLED, signal.SIGTERM)
    _run("truncate", "--size", "8G", image)
    _run("mkfs.ext4", "-qF", image)
    data.rename(outside)
    data.mkdir()
    _run("mount", "-o", "loop", image, data)
    try:
        image.unlink()
        (data / "lost+found").rmdir()
        shutil.copytree(outside, data, dirs_exist_ok=True)
        cluster.start_node(STALLED)
        yield data
    finally:
        with INTERRUPTS.deferred():
            cluster.end_node(STALLED, signal.SIGKILL)
            _run("umount", data)


def _freeze(data: Path, seconds: float) -> None:
    try:
        _run("fsfreeze", "--freeze", data)
        time.sleep(seconds)
    finally:
        with INTERRUPTS.deferred():
            subprocess.run(["fsfreeze", "--unfreeze", str(data)], check=False, capture_output=True)


def _pause(cluster: Cluster, _data: Path, seconds: float) -> None:
    cluster.signal_node(STALLED, signal.SIGSTOP)
    time.sleep(seconds)
    cluster.signal_node(STALLED, signal.SIGCONT)


def _hang(_cluster: Cluster, data: Path, seconds: float) -> None:
    _freeze(data, seconds)


def _stutter(_cluster: Cluster, data: Path, seconds: float) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        _freeze(data, 0.4)
        time.sleep(0.6)


# Each fault, and how long it lasts as a multiple of --seconds.
FAULTS: dict[str, tuple[Callable[[Cluster, Path, float], None], float]] = {
    "pause": (_pause, 1.5),
    "hang": (_hang, 4),
    "stutter": (_stutter, 2),
}


def measure(cluster: Cluster, options: Options) -> Iterator[tuple[str, Values]]:
    """Yields the figures of each fault. Afterwards the stalled node has ended."""
    if os.geteuid() != 0:
        raise RuntimeError("the part stalls needs root, to mount and freeze a file system: run it with sudo")
    with _own_disk(cluster) as data:
        for name, (fault, length) in FAULTS.items():
            # After a restart, the node is neither the active controller nor on probation.
            cluster.end_node(STALLED, signal.SIGTERM)
            cluster.start_node(STALLED)
            eventually("the node is back", lambda: STALLED in cluster.brokers())
            writers = {role: _start_writer(cluster, f"{name}-{role}", replicas) for role, replicas in REPLICAS.items()}
            time.sleep(options.warmup_of(cluster.system) if name == "pause" else 1)
            began = time.monotonic()
            seconds = max(length * options.seconds, SETTLED_S + 1)
            fault(cluster, data, seconds)
            ended = time.monotonic()
            values: Values = {"fault_s": seconds}
            for role, writer in writers.items():
                writer.finish()
                during = [one.received - one.due for one in writer.acknowledged if one.received >= began and one.due < ended]
                values[f"{role}_slowest_s"] = max(during)
                values[f"{role}_settled_p99_ms"] = p99_ms([writer.acknowledged], [Span(began + SETTLED_S, ended)])
            yield name, values


def _start_writer(cluster: Cluster, topic: str, replicas: list[list[int]]) -> Writer:
    cluster.create_topic_on(topic, replicas, {"min.insync.replicas": "2"})
    eventually("all replicas are in sync", lambda: cluster.in_sync(topic) == set(NODES))
    writer, since = Writer(cluster.servers, topic, PARTITIONS, RATE, RECORD_BYTES, linger_ms=0, settings=CLIENT), time.monotonic()
    eventually("the client writes to all partitions", lambda: seconds_until_all_write([writer.acknowledged], since, PARTITIONS))
    return writer
