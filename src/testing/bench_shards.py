"""Measures a node with different numbers of shards, and prints a Markdown table. `scripts/bench/shards` runs it."""

import argparse
import os
import socket
import statistics
import struct
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from nodes import Node

TOPIC = b"t"
# The same load for any number of shards: one connection for each partition, and one request at a time.
PARTITIONS = 64
# A connection moves to the shard of its partition after 32 requests.
WARM_UP_ROUNDS = 48
# A shard that gets this many requests in a row has the caches of its core to itself, as on a machine with enough cores.
WARM_REQUESTS = 30
SAMPLES = 11
SAMPLE_SECONDS = 0.5
IDLE_SECONDS = 2.0


class Measured(Node):
    startup_seconds = 0.0

    def cpu_seconds(self) -> float:
        """The CPU time of all threads. /proc counts it only in ticks of 10 ms."""
        return time.clock_gettime((~self.pid << 3) | 2)

    def descriptors(self) -> list[str]:
        return [os.path.realpath(path) for path in Path(f"/proc/{self.pid}/fd").iterdir()]


@contextmanager
def running(directory: Path, shards: int, *more: str) -> Iterator[Measured]:
    # Without preallocation, because the node would write zeros during the measurement.
    node = Measured(directory, "node", f"coreline.test.shards={shards}", f"coreline.journal.bytes={16 << 20}", "coreline.journal.preallocate=off", *more)
    begun = time.monotonic()
    try:
        node.spawn()
        node.await_ready(pause=0.001)
        node.startup_seconds = time.monotonic() - begun
        yield node
        node.stop()
    finally:
        node.end()


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def record_batch() -> bytes:
    """A batch of one record with a value of 50 bytes. Its lengths are zigzag varints of one byte."""
    record = bytes([0, 0, 0, 1, 2 * 50]) + b"v" * 50 + bytes([0])
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, 0, now, now, -1, -1, -1, 1) + bytes([2 * len(record)]) + record
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


class Client:
    """A connection that uses one partition."""

    def __init__(self, connection: socket.socket, partition: int) -> None:
        self.connection = connection
        self.topic = struct.pack(">ih", 1, len(TOPIC)) + TOPIC + struct.pack(">ii", 1, partition)
        self.batch = record_batch()
        self.last_offset = 0

    def call(self, key: int, version: int, body: bytes) -> bytes:
        """Returns the response after its correlation ID."""
        self.connection.sendall(struct.pack(">ihhih", len(body) + 10, key, version, 0, -1) + body)
        (size,) = struct.unpack(">i", self.connection.recv(4, socket.MSG_WAITALL))
        return self.connection.recv(size, socket.MSG_WAITALL)[4:]

    def produce(self) -> None:
        response = self.call(0, 3, struct.pack(">hhi", -1, -1, 30_000) + self.topic + struct.pack(">i", len(self.batch)) + self.batch)
        error, self.last_offset = struct.unpack_from(">hq", response, len(self.topic))
        if error:
            sys.exit(f"Produce failed with error {error}")

    def fetch(self) -> None:
        response = self.call(1, 4, struct.pack(">iiiib", -1, 0, 0, 1 << 20, 0) + self.topic + struct.pack(">qi", self.last_offset, 1 << 20))
        if not response.endswith(self.batch[-50:]):
            sys.exit(f"Fetch did not return the last record: {response!r}")


def microseconds_per_request(node: Measured, clients: list[Client], request: Callable[[Client], None], in_a_row: int) -> float:
    """One sample, in which the connections take turns, each with `in_a_row` requests."""
    cpu, count, until = node.cpu_seconds(), 0, time.monotonic() + SAMPLE_SECONDS
    while time.monotonic() < until:
        for client in clients:
            for _ in range(in_a_row):
                request(client)
        count += len(clients) * in_a_row
    return (node.cpu_seconds() - cpu) / count * 1e6


def connect(node: Measured, stack: ExitStack) -> list[Client]:
    """Returns a connection for each partition, on that partition's shard."""
    node.run("topic", "create", TOPIC.decode(), "--partitions", PARTITIONS)
    host, port = node.address.split(":")
    clients = [Client(stack.enter_context(socket.create_connection((host, int(port)))), partition) for partition in range(PARTITIONS)]
    for client in clients:
        client.produce()
    for _ in range(WARM_UP_ROUNDS):
        for client in clients:
            client.fetch()
    return clients


def measure(directories: dict[int, Path]) -> dict[str, list[str]]:
    """Returns the rows of the table. The nodes run side by side and are sampled in turn, because the speed of a machine drifts."""
    with ExitStack() as stack:
        nodes = [stack.enter_context(running(directory, shards)) for shards, directory in directories.items()]
        loads = [(node, connect(node, stack)) for node in nodes]
        time.sleep(IDLE_SECONDS)
        before = [node.cpu_seconds() for node in nodes]
        time.sleep(IDLE_SECONDS)
        idle = [(node.cpu_seconds() - cpu) / IDLE_SECONDS for node, cpu in zip(nodes, before, strict=True)]

        def costs(request: Callable[[Client], None], in_a_row: int) -> list[str]:
            rounds = [[microseconds_per_request(node, clients, request, in_a_row) for node, clients in loads] for _ in range(SAMPLES)]
            return [f"{statistics.median(samples):.0f} µs" for samples in zip(*rounds, strict=True)]

        fetch, warm_fetch, produce, warm_produce = (costs(request, in_a_row) for request in (Client.fetch, Client.produce) for in_a_row in (1, WARM_REQUESTS))
        rows = {
            "I/O backend": ["io_uring" if any("io_uring" in target for target in node.descriptors()) else "epoll" for node in nodes],
            "Resident memory": [f"{node.process_status('VmRSS') / 1024:.0f} MiB" for node in nodes],
            "File descriptors": [str(len(node.descriptors())) for node in nodes],
            "Threads": [str(node.process_status("Threads")) for node in nodes],
            "Idle CPU, of one core": [f"{part * 100:.2f} %" for part in idle],
            "CPU per Produce request": produce,
            "CPU per Fetch request": fetch,
            f"CPU per Produce request, {WARM_REQUESTS} in a row": warm_produce,
            f"CPU per Fetch request, {WARM_REQUESTS} in a row": warm_fetch,
            "First startup": [f"{node.startup_seconds * 1000:.0f} ms" for node in nodes],
        }
    for shards, directory in directories.items():
        with running(directory, shards) as node:
            rows.setdefault("Startup after a clean shutdown", []).append(f"{node.startup_seconds * 1000:.0f} ms")
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory")
    parser.add_argument("shards", type=int, nargs="*", default=[2, 16, 64])
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="bench-shards-", dir=arguments.directory) as home:
        figures = measure({shards: Path(tempfile.mkdtemp(dir=home)) for shards in arguments.shards})
    rows = [[f"on {len(os.sched_getaffinity(0))} cores", *(f"{shards} shards" for shards in arguments.shards)], ["---"] * (len(arguments.shards) + 1)]
    rows += [[name, *row] for name, row in figures.items()]
    print("\n".join(f"| {' | '.join(row)} |" for row in rows))


if __name__ == "__main__":
    main()
