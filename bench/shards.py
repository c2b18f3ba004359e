"""Measures a node with different numbers of shards, and prints a Markdown table. `scripts/bench/shards` runs it."""

import argparse
import os
import socket
import statistics
import struct
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness.nodes import Node, http_get, reserve_ports

TOPIC = b"t"
# The topic of the ordinary client. Like Java's producer, that has one connection, and each request has a record for every partition.
ORDINARY_TOPIC = b"o"
# The same loads for any number of shards, with one request at a time: one connection for each partition, and one for all of them.
PARTITIONS = 64
# A connection moves to the shard of its partition after 32 requests.
WARM_UP_ROUNDS = 48
# A shard that gets this many requests in a row has the caches of its core to itself, as on a machine with enough cores.
WARM_REQUESTS = 30
SAMPLES = 11
SAMPLE_SECONDS = 0.5
IDLE_SECONDS = 2.0
COUNTED_REQUESTS = 50
VALUE_BYTES = 50


class Measured(Node):
    startup_seconds = 0.0
    metrics_address = ""

    def totals(self, *names: str) -> list[float]:
        """Returns the sum of each metric over all shards."""
        samples = [line.split() for line in http_get(self.metrics_address, "/metrics", 30).splitlines() if line]
        return [sum(float(sample[-1]) for sample in samples if sample[0].partition("{")[0] == name) for name in names]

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
    """A batch of one record with a small value. Its lengths are zigzag varints of one byte."""
    record = bytes([0, 0, 0, 1, 2 * VALUE_BYTES]) + b"v" * VALUE_BYTES + bytes([0])
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, 0, now, now, -1, -1, -1, 1) + bytes([2 * len(record)]) + record
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


class Client:
    """A connection whose requests all use the same partitions. It is their only producer, so they have the same offsets."""

    def __init__(self, node: Measured, stack: ExitStack, topic: bytes, partitions: Sequence[int]) -> None:
        host, port = node.address.split(":")
        self.connection = stack.enter_context(socket.create_connection((host, int(port))))
        self.topic = struct.pack(">ih", 1, len(topic)) + topic + struct.pack(">i", len(partitions))
        self.partitions = partitions
        self.batch = record_batch()
        self.batches = b"".join(struct.pack(">ii", partition, len(self.batch)) + self.batch for partition in partitions)
        self.last_offset = 0

    def call(self, key: int, version: int, body: bytes) -> bytes:
        """Returns the response after its correlation ID."""
        self.connection.sendall(struct.pack(">ihhih", len(body) + 10, key, version, 0, -1) + body)
        (size,) = struct.unpack(">i", self.connection.recv(4, socket.MSG_WAITALL))
        return self.connection.recv(size, socket.MSG_WAITALL)[4:]

    def produce(self) -> None:
        response = self.call(0, 3, struct.pack(">hhi", -1, -1, 30_000) + self.topic + self.batches)
        # The response ends with the throttle time.
        for partition, error, self.last_offset, _ in struct.iter_unpack(">ihqq", response[len(self.topic) : -4]):
            if error:
                sys.exit(f"Produce to partition {partition} failed with error {error}")

    def fetch(self) -> None:
        wanted = b"".join(struct.pack(">iqi", partition, self.last_offset, 1 << 20) for partition in self.partitions)
        response = self.call(1, 4, struct.pack(">iiiib", -1, 0, 0, 1 << 20, 0) + self.topic + wanted)
        if response.count(self.batch[-VALUE_BYTES:]) != len(self.partitions):
            sys.exit(f"Fetch did not return the last record of each partition: {response!r}")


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
    clients = [Client(node, stack, TOPIC, [partition]) for partition in range(PARTITIONS)]
    for client in clients:
        client.produce()
    for _ in range(WARM_UP_ROUNDS):
        for client in clients:
            client.fetch()
    return clients


def costs(loads: list[tuple[Measured, list[Client]]], request: Callable[[Client], None], in_a_row: int = 1) -> list[str]:
    """Returns the CPU time of a request on each node."""
    rounds = [[microseconds_per_request(node, clients, request, in_a_row) for node, clients in loads] for _ in range(SAMPLES)]
    return [f"{statistics.median(samples):,.0f} µs" for samples in zip(*rounds, strict=True)]


def journal_costs(node: Measured, client: Client) -> list[float]:
    """Returns the group commits and the journal bytes of a Produce request."""
    names = "coreline_group_commits_total", "coreline_journal_bytes_total"
    before = node.totals(*names)
    for _ in range(COUNTED_REQUESTS):
        client.produce()
    return [(after - first) / COUNTED_REQUESTS for first, after in zip(before, node.totals(*names), strict=True)]


def measure_ordinary_client(nodes: list[Measured], stack: ExitStack, topic_settings: list[str]) -> dict[str, list[str]]:
    """Returns the rows of a client with one connection, whose requests span all partitions."""
    loads = []
    for node in nodes:
        node.run("topic", "create", ORDINARY_TOPIC.decode(), "--partitions", PARTITIONS, *(f"--config={setting}" for setting in topic_settings))
        client = Client(node, stack, ORDINARY_TOPIC, range(PARTITIONS))
        for _ in range(WARM_UP_ROUNDS):
            client.produce()
        loads.append((node, [client]))
    journals = [journal_costs(node, client) for node, (client,) in loads]
    of_all = f"request for all {PARTITIONS} partitions"
    return {
        f"CPU per Produce {of_all}": costs(loads, Client.produce),
        "Its group commits": [f"{commits:.1f}" for commits, _ in journals],
        "Its journal bytes per byte of payload": [f"{written / PARTITIONS / VALUE_BYTES:.1f}" for _, written in journals],
        f"CPU per Fetch {of_all}": costs(loads, Client.fetch),
    }


def measure(directories: dict[int, Path], topic_settings: list[str]) -> dict[str, list[str]]:
    """Returns the rows of the table. The nodes run side by side and are sampled in turn, because the speed of a machine drifts."""
    with ExitStack() as stack:
        nodes = []
        for shards, directory in directories.items():
            address = f"127.0.0.1:{reserve_ports(1)}"
            nodes.append(stack.enter_context(running(directory, shards, f"coreline.metrics.listener={address}")))
            nodes[-1].metrics_address = address
        loads = [(node, connect(node, stack)) for node in nodes]
        time.sleep(IDLE_SECONDS)
        before = [node.cpu_seconds() for node in nodes]
        time.sleep(IDLE_SECONDS)
        idle = [(node.cpu_seconds() - cpu) / IDLE_SECONDS for node, cpu in zip(nodes, before, strict=True)]
        fetch, warm_fetch, produce, warm_produce = (
            costs(loads, request, in_a_row) for request in (Client.fetch, Client.produce) for in_a_row in (1, WARM_REQUESTS)
        )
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
            **measure_ordinary_client(nodes, stack, topic_settings),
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
    parser.add_argument("--topic-config", action="append", default=[], metavar="KEY=VALUE", help="a setting of the ordinary client's topic")
    arguments = parser.parse_intermixed_args()
    with tempfile.TemporaryDirectory(prefix="bench-shards-", dir=arguments.directory) as home:
        figures = measure({shards: Path(tempfile.mkdtemp(dir=home)) for shards in arguments.shards}, arguments.topic_config)
    rows = [[f"on {len(os.sched_getaffinity(0))} cores", *(f"{shards} shards" for shards in arguments.shards)], ["---"] * (len(arguments.shards) + 1)]
    rows += [[name, *row] for name, row in figures.items()]
    print("\n".join(f"| {' | '.join(row)} |" for row in rows))


if __name__ == "__main__":
    main()
