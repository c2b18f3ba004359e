"""Lists the longest steps for which work holds a core, as a Markdown table. `scripts/bench/steps` runs it.

One shard has all partitions, all coordinators and the controller. The node itself logs every step of 10 ms or more.
"""

import argparse
import contextlib
import os
import re
import socket
import statistics
import struct
import tempfile
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.shards import running
from harness.nodes import http_get, reserve_ports

PARTITIONS = 12
TOPICS = [f"tenant-{number}" for number in range(6000)] + [f"other-{number}" for number in range(2334)]
SUBSCRIBED = TOPICS[:6000]
# The topics of one request that writes something for each of their partitions.
BATCH = 500
MEMBERS = 50
ACLS = 50_000
QUOTAS = 10_000
# The most that a request can have, besides the arrays around them.
ELEMENTS = (1 << 20) - 2
IDLE_SECONDS = 6
LOADING = 14
STEP = re.compile(r"(?:the task|a request) (.+?)(?: of client .*)? held its core for (\d+) ms")
SETTINGS = [
    "broker.rack=rack",
    "auto.create.topics.enable=false",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
]


def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


def array(elements: Iterable[bytes]) -> bytes:
    listed = list(elements)
    return struct.pack(">i", len(listed)) + b"".join(listed)


def varint(value: int) -> bytes:
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)


def compact_text(value: str) -> bytes:
    return varint(len(value) + 1) + value.encode()


def compact_array(elements: Iterable[bytes]) -> bytes:
    listed = list(elements)
    return varint(len(listed) + 1) + b"".join(listed)


def partitions(topics: Iterable[str], after_index: bytes = b"") -> bytes:
    """Names all partitions of the topics, as most requests do."""
    of_topic = array(struct.pack(">i", index) + after_index for index in range(PARTITIONS))
    return array(text(topic) + of_topic for topic in topics)


def batches(topics: list[str]) -> Iterator[list[str]]:
    return (topics[first : first + BATCH] for first in range(0, len(topics), BATCH))


class Client:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.responses = self.socket.makefile("rb")
        self.slowest_seconds = 0.0

    def ask(self, key: int, version: int, body: bytes, *, is_flexible: bool = False) -> bytes:
        """Returns the body of the response."""
        header = struct.pack(">hhi", key, version, 1) + text("bench") + b"\0" * is_flexible
        frame = struct.pack(">i", len(header) + len(body)) + header + body
        begun = time.monotonic()
        self.socket.sendall(frame)
        response = self.responses.read(struct.unpack(">i", self.responses.read(4))[0])
        self.slowest_seconds = max(self.slowest_seconds, time.monotonic() - begun)
        return response[4 + is_flexible :]

    def heartbeat(self, key: int, group: str, member: str, epoch: int, fields: bytes) -> int:
        """Sends a ConsumerGroupHeartbeat or a ShareGroupHeartbeat, and returns the member's epoch."""
        body = compact_text(group) + compact_text(member) + struct.pack(">i", epoch) + fields + b"\0"
        response = self.ask(key, 1, body, is_flexible=True)
        assert response[4:7] == b"\0\0\0", f"the heartbeat of {member} failed: {response[4:200]!r}"
        return int(struct.unpack_from(">i", response, 7 + response[7])[0])

    def join(self, group: str, member: str, names: list[str], pattern: str = "") -> int:
        subscription = compact_array(map(compact_text, names)) + (compact_text(pattern) if pattern else b"\0")
        return self.heartbeat(68, group, member, 0, b"\0\0" + struct.pack(">i", 300_000) + subscription + b"\0\1")

    def stay(self, group: str, member: str, epoch: int) -> int:
        """The member reports that it has revoked all partitions. Epoch -1 leaves the group."""
        return self.heartbeat(68, group, member, epoch, b"\0\0" + struct.pack(">i", -1) + b"\0\0\0\1")


def groups(client: Client) -> Iterator[str]:
    client.ask(10, 0, text("consumers"))
    while struct.unpack_from(">h", client.ask(16, 0, b""))[0] == LOADING:
        time.sleep(0.05)
    yield "Start the group coordinators"
    first = client.join("consumers", "member-0", SUBSCRIBED)
    yield "Consumer group of 72,000 partitions: the first member joins"
    second = client.join("consumers", "member-1", SUBSCRIBED)
    yield "The second member joins"
    client.stay("consumers", "member-0", first)
    client.stay("consumers", "member-1", second)
    yield "Half of the partitions change their owner"
    for number in range(2, MEMBERS):
        client.join("consumers", f"member-{number}", SUBSCRIBED)
    yield f"Members 3 to {MEMBERS} join"
    client.ask(69, 0, compact_array([compact_text("consumers")]) + b"\0\0", is_flexible=True)
    yield "ConsumerGroupDescribe"
    for number in range(MEMBERS):
        client.stay("consumers", f"member-{number}", -1)
    yield "All members leave"
    epoch = client.join("pattern", "member", [], "^tenant-.*")
    time.sleep(0.5)
    client.stay("pattern", "member", epoch)
    client.stay("pattern", "member", -1)
    yield "A member subscribes by a regular expression"
    for number in range(10):
        client.heartbeat(76, "queue", f"member-{number}", 0, b"\0" + compact_array(map(compact_text, SUBSCRIBED)))
    for number in range(10):
        client.heartbeat(76, "queue", f"member-{number}", -1, b"\0\0")
    yield "Share group of 72,000 partitions: 10 members join and leave"
    for topics in batches(SUBSCRIBED):
        response = client.ask(8, 2, text("offsets") + struct.pack(">i", -1) + text("") + struct.pack(">q", -1) + partitions(topics, bytes(10)))
        assert response.endswith(b"\0\0"), f"the commit failed: {response[-2:]!r}"
    yield "OffsetCommit, 6,000 partitions at a time"
    client.ask(9, 5, text("offsets") + struct.pack(">i", -1))
    client.ask(9, 5, text("offsets") + partitions(SUBSCRIBED))
    yield "OffsetFetch, 72,000 partitions"
    client.ask(47, 0, text("offsets") + partitions(SUBSCRIBED[:3000]))
    client.ask(42, 0, array([text("offsets")]))
    yield "OffsetDelete and DeleteGroups, 36,000 offsets each"


def all_partitions(client: Client) -> Iterator[str]:
    client.ask(3, 4, struct.pack(">ib", -1, 0))
    client.ask(3, 4, array(map(text, TOPICS)) + b"\0")
    yield "Metadata, all topics"
    client.ask(2, 1, struct.pack(">i", -1) + partitions(TOPICS, struct.pack(">q", -1)))
    yield "ListOffsets, all partitions"
    client.ask(23, 2, partitions(TOPICS, struct.pack(">ii", -1, 0)))
    yield "OffsetForLeaderEpoch, all partitions"
    indexes = compact_array(struct.pack(">i", index) for index in range(PARTITIONS))
    client.ask(61, 0, compact_array(compact_text(topic) + indexes + b"\0" for topic in TOPICS) + b"\0", is_flexible=True)
    yield "DescribeProducers, all partitions"
    client.ask(21, 1, partitions(TOPICS, bytes(8)) + struct.pack(">i", 30_000))
    yield "DeleteRecords, all partitions"
    client.ask(24, 1, text("transaction") + bytes(10) + partitions(TOPICS))
    yield "AddPartitionsToTxn, all partitions"
    for topics, name in ((TOPICS[:BATCH], "6,000"), (TOPICS, "all")):
        client.ask(1, 4, struct.pack(">iiiib", -1, 0, 0, 1 << 20, 0) + partitions(topics, struct.pack(">qi", 0, 1 << 20)))
        yield f"Fetch, {name} partitions"
    limits = struct.pack(">iiiib", -1, 500, 1, 1 << 20, 0)
    response = client.ask(1, 7, limits + bytes(8) + partitions(TOPICS, struct.pack(">qqi", 0, -1, 1 << 20)) + array([]))
    for epoch in (1, 2):
        assert client.ask(1, 7, limits + response[6:10] + struct.pack(">i", epoch) + array([]) * 2)[4:6] == b"\0\0", "the session has ended"
    yield "Fetch, all partitions, in a session that waits for records"
    client.ask(35, 1, struct.pack(">i", -1))
    yield "DescribeLogDirs, all partitions"
    client.ask(10, 4, b"\0" + compact_array(compact_text(f"group-{number}") for number in range(100_000)) + b"\0", is_flexible=True)
    yield "FindCoordinator, 100,000 groups"


def security(client: Client) -> Iterator[str]:
    for first in range(0, ACLS, 1000):
        acls = (b"\2" + text(f"topic-{n}") + b"\3" + text(f"User:u{n % 1000}") + text("*") + b"\3\3" for n in range(first, first + 1000))
        client.ask(30, 1, array(acls))
    yield f"CreateAcls, {ACLS:,} in requests of 1,000"
    null = struct.pack(">h", -1)
    assert len(client.ask(29, 1, b"\1" + null + b"\1" + null + null + b"\1\1")) > 20 * ACLS
    yield "DescribeAcls, all"
    client.ask(31, 1, array(b"\1" + null + b"\1" + null + text(f"10.0.{number // 250}.{number % 250}") + b"\1\1" for number in range(5000)))
    yield "DeleteAcls, 5,000 filters by host alone"
    for first in range(0, QUOTAS, 1000):
        rate = array([text("producer_byte_rate") + struct.pack(">db", 1e6, 0)])
        client.ask(49, 0, array(array([text("user") + text(f"u{n}")]) + rate for n in range(first, first + 1000)) + b"\0")
    assert len(client.ask(48, 0, array([]) + b"\0")) > 20 * QUOTAS
    yield f"AlterClientQuotas and DescribeClientQuotas, {QUOTAS:,} users"


def largest_requests(client: Client) -> Iterator[str]:
    names = [f"n{number}" for number in range(ELEMENTS)]
    client.ask(10, 4, b"\0" + compact_array(map(compact_text, names)) + b"\0", is_flexible=True)
    yield "Largest request: FindCoordinator, 1 million groups"
    client.ask(3, 4, array(map(text, names)) + b"\0")
    yield "Largest request: Metadata, 1 million unknown topics"
    client.ask(2, 1, struct.pack(">i", -1) + array([text("unknown") + array(struct.pack(">iq", index, -1) for index in range(ELEMENTS))]))
    yield "Largest request: ListOffsets, 1 million unknown partitions"


def work(client: Client, metrics_port: int) -> Iterator[str]:
    """Yields the name of each piece of work once it is done."""
    for topics in batches(TOPICS):
        response = client.ask(19, 2, array(text(topic) + struct.pack(">ihii", PARTITIONS, 1, 0, 0) for topic in topics) + struct.pack(">ib", 60_000, 0))
        assert response.endswith(b"\0\0\xff\xff"), f"the topics were not created: {response[-200:]!r}"
    yield "CreateTopics, 6,000 partitions at a time"
    yield from groups(client)
    yield from all_partitions(client)
    http_get(f"127.0.0.1:{metrics_port}", "/metrics")
    time.sleep(IDLE_SECONDS)
    yield f"A scrape of the metrics, and {IDLE_SECONDS} s of background work"
    yield from security(client)
    yield from largest_requests(client)
    client.ask(20, 1, array(map(text, TOPICS[:BATCH])) + struct.pack(">i", 60_000))
    yield "DeleteTopics, 6,000 partitions"


@dataclass(order=True)
class Result:
    # 0 if the node has logged no step.
    step_ms: int
    culprit: str
    response_ms: float


def favour(pid: int) -> None:
    """Gives the shard its processor. A step is measured by the clock, so time in which another thread runs there would count."""
    allowed = {int(thread.name): os.sched_getaffinity(int(thread.name)) for thread in Path(f"/proc/{pid}/task").iterdir()}
    of_shard = min(allowed.values(), key=len)
    for thread, processors in allowed.items():
        os.sched_setaffinity(thread, processors - of_shard or processors)
        with contextlib.suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, thread, -20)


def measure(directory: Path) -> dict[str, Result]:
    results, port = {}, reserve_ports(2)
    with running(directory, 1, *SETTINGS, f"listeners=PLAINTEXT://127.0.0.1:{port}", f"coreline.metrics.listener=127.0.0.1:{port + 1}") as node:
        favour(node.pid)
        client = Client(port)
        with node.log.open() as log:
            for name in work(client, port + 1):
                # What the work has left to do, and the log's own thread.
                time.sleep(0.2)
                step_ms, culprit = max(((int(ms), who) for who, ms in STEP.findall(log.read())), default=(0, ""))
                results[name] = Result(step_ms, culprit, client.slowest_seconds * 1000)
                client.slowest_seconds = 0
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--rounds", type=int, default=5)
    arguments = parser.parse_args()
    os.environ["CORELINE_LOG"] = "warn,coreline_io::linux::stalls=debug,coreline_shards::activity=debug"
    rounds = []
    for _ in range(arguments.rounds):
        with tempfile.TemporaryDirectory(prefix="bench-steps-", dir=arguments.directory) as home:
            rounds.append(measure(Path(home)))
    print("| work | longest step: best round | median | worst round | task, in the median | slowest response, median |\n" + "| --- " * 6 + "|")
    for name in rounds[0]:
        results = sorted(of_round[name] for of_round in rounds)
        median = results[len(results) // 2]
        steps = " | ".join(f"{result.step_ms} ms" if result.step_ms else "< 10 ms" for result in (results[0], median, results[-1]))
        print(f"| {name} | {steps} | {median.culprit} | {statistics.median(result.response_ms for result in results):.0f} ms |")


if __name__ == "__main__":
    main()
