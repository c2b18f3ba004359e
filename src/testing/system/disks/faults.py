"""Node 3 of 3 has 2 disks, and leads one partition on each. One disk is sick in each way in turn."""

import errno
import json
import os
import shutil
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path

from confluent_kafka.admin import AdminClient, PartitionMetadata
from system.disks.load import Writer, quantile_ms
from system.disks.machine import Disk, Nodes, eventually, new_image
from harness.nodes import BINARY, attempt, run

REPLICAS = [3, 1, 2]
TOPICS = ("sick", "healthy")
FAULT_S = 8


@contextmanager
def frozen(disk: Disk) -> Iterator[None]:
    run("fsfreeze", "--freeze", disk.path)
    try:
        yield
    finally:
        run("fsfreeze", "--unfreeze", disk.path)


@contextmanager
def full(disk: Disk) -> Iterator[None]:
    filler = os.open(disk.path / "filler", os.O_CREAT | os.O_WRONLY)
    size, step = 0, 1 << 30
    while step >= 4096:
        try:
            os.posix_fallocate(filler, size, step)
            size += step
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            step //= 2
    os.close(filler)
    yield
    (disk.path / "filler").unlink()
    # Otherwise the next fault would bring the file back.
    run("sync", "--file-system", disk.path)


@contextmanager
def shut_down(disk: Disk) -> Iterator[None]:
    """All operations fail from now on, and what was not flushed is lost. ext4 has this call of xfs, too."""
    run("xfs_io", "-x", "-c", "shutdown", disk.path)
    yield


class Scene:
    def __init__(self, stack: ExitStack, home: Path, file_system: str) -> None:
        self._file_system = file_system
        self._sick, healthy = (Disk(stack, home / name, new_image(home / f"{name}.image", file_system)) for name in TOPICS)
        self._nodes = Nodes(stack, home, [home / "data-1"], [home / "data-2"], [self._sick.path, healthy.path])
        self._first, self._node = self._nodes[1], self._nodes[3]
        self._admin = AdminClient({"bootstrap.servers": self._first.address, "log_level": 0})
        for topic in TOPICS:
            self._nodes.tool("topics", "--create", "--topic", topic, "--replica-assignment", "3:1:2", "--config", "min.insync.replicas=2")
        self._writers = [Writer(self._first.address, topic, 200) for topic in TOPICS]
        # Both directions, so that each replica moves under load at least once.
        for disks in ((healthy, self._sick), (self._sick, healthy)):
            for topic, disk in zip(TOPICS, disks):
                self._nodes.place(topic, REPLICAS, disk.path)

    def _partition(self, topic: str) -> PartitionMetadata:
        return self._admin.list_topics(topic, timeout=10).topics[topic].partitions[0]

    def _heal(self) -> None:
        def leads_all() -> bool:
            attempt("kafka-leader-election", "--bootstrap-server", self._first.address, "--election-type", "preferred", "--all-topic-partitions")
            return all(partition.leader == 3 and len(partition.isrs) == 3 for partition in map(self._partition, TOPICS))

        eventually("node 3 is in sync, and leads", leads_all)

    def _report(self, name: str, during: tuple[float, float], handed_over_s: float | None) -> None:
        span = [during]
        self._heal()
        sick, healthy = self._writers
        leader = "" if handed_over_s is None else f"{handed_over_s:.2f} s"
        cells = [self._file_system, name, leader, f"{quantile_ms(sick.times, 1, span):.0f} ms"]
        cells += [f"{quantile_ms(healthy.times, quantile, span):.1f} ms" for quantile in (0.99, 1)]
        print("| " + " | ".join(cells) + " |", flush=True)

    def _suffer(self, name: str, fault: AbstractContextManager[None], needs_restart: bool = False) -> None:
        with fault:
            began = time.monotonic()
            eventually(f"{name}: another leader", lambda: self._partition("sick").leader in (1, 2))
            handed_over_s = time.monotonic() - began
            time.sleep(FAULT_S)
            healthy = self._partition("healthy")
            if not self._node.is_running() or healthy.leader != 3 or len(healthy.isrs) != 3:
                raise RuntimeError(f"{name}: the other disk was affected: leader {healthy.leader}, in sync {healthy.isrs}")
        ended = time.monotonic()
        if needs_restart:
            self._expect_offline()
            self._node.stop()
            run("umount", self._sick.path)
            self._sick.mount()
            self._node.start()
        self._report(name, (began, ended), handed_over_s)

    def _expect_offline(self) -> None:
        status = json.loads(attempt(BINARY, "status", "--json", "--bootstrap-server", self._first.address).stdout)
        directories = next(broker for broker in status["brokers"] if broker["id"] == 3)["directories"]
        if [directory["offline"] for directory in directories] != [True, False]:
            raise RuntimeError(f"expected one offline directory: {directories}")

    def _remove_and_replace(self) -> None:
        self._node.kill()
        run("umount", self._sick.path)
        # As a startup script does.
        run(BINARY, "storage", "format", "--config", self._node.config, "--cluster-id", self._nodes.cluster_id, "--ignore-formatted")
        self._node.start()
        eventually("the other disk is in sync", lambda: 3 in self._partition("healthy").isrs)
        self._expect_offline()
        if 3 in self._partition("sick").isrs or any(self._sick.path.iterdir()):
            raise RuntimeError("the mount point was taken for an empty disk")
        new_image(self._sick.image, self._file_system)
        self._sick.mount()
        run(BINARY, "storage", "add-disk", "--config", self._node.config, self._sick.path)
        self._node.stop()
        self._node.start()
        self._heal()
        if not (self._sick.path / "sick-0").is_dir():
            raise RuntimeError("the new disk was not filled")

    def _replace_metadata(self) -> None:
        self._node.kill()
        shutil.rmtree(self._node.data)
        run(BINARY, "storage", "add-disk", "--config", self._node.config, self._node.data)
        self._node.start()
        self._heal()

    def play(self) -> None:
        self._heal()
        began = time.monotonic()
        time.sleep(FAULT_S)
        self._report("none", (began, time.monotonic()), None)
        self._suffer("frozen", frozen(self._sick))
        self._suffer("full", full(self._sick))
        self._suffer("shut down", shut_down(self._sick), needs_restart=True)
        self._remove_and_replace()
        self._replace_metadata()
        for writer in self._writers:
            writer.finish()
        # Node 3 leads, so these are its replicas.
        self._heal()
        records = sum(writer.check() for writer in self._writers)
        self._node.stop()
        run(BINARY, "log", "verify", self._node.data)
        print(f"{self._file_system}: this disk and that of the metadata were also replaced; {records} records, none lost or duplicated", flush=True)


def play(stack: ExitStack, home: Path, file_system: str) -> None:
    print("| File system | Fault | New leader after | Sick disk: maximum | Other disk: p99 | Other disk: maximum |", flush=True)
    Scene(stack, home, file_system).play()
