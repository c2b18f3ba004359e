"""A producer that sends what Java's does, and librdkafka does not: one request to each leader, with a batch for each of its partitions.

It never retries, so it sees every error.
"""

import socket
import struct
import time
from collections.abc import Iterable

from harness.cases.three_nodes import Cluster

PRODUCE, VERSION = 0, 3
RECORD_BYTES = 50


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def batch_of_one() -> bytes:
    record, now = bytes([0, 0, 0, 1, 2 * RECORD_BYTES]) + bytes(RECORD_BYTES + 1), int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, 0, now, now, -1, -1, -1, 1) + bytes([2 * len(record)]) + record
    return struct.pack(">qiibI", 0, 9 + len(checked), -1, 2, crc32c(checked)) + checked


def request_for(topic: str, partitions: Iterable[int]) -> bytes:
    batch = batch_of_one()
    entries = [struct.pack(">ii", partition, len(batch)) + batch for partition in partitions]
    head = struct.pack(">hhihhhiih", PRODUCE, VERSION, 0, -1, -1, -1, 60_000, 1, len(topic)) + topic.encode()
    body = head + struct.pack(">i", len(entries)) + b"".join(entries)
    return struct.pack(">i", len(body)) + body


class WideProducer:
    """Writes to the leaders that the topic has now, with acks=all."""

    def __init__(self, cluster: Cluster, topic: str) -> None:
        leaders = [leader for leader, _ in cluster.partitions(topic, cluster.ids[0])]
        assert leaders, f"no metadata for {topic}"
        self._topic = topic
        self.errors: list[int] = []
        self.requests = {
            socket.create_connection(("127.0.0.1", cluster.port(node)), 90).makefile("rwb"): request_for(
                topic, (partition for partition, leader in enumerate(leaders) if leader == node)
            )
            for node in sorted(set(leaders))
        }

    def send(self) -> None:
        """Writes a record to each partition, and waits for the responses."""
        for stream, request in self.requests.items():
            stream.write(request)
            stream.flush()
        for stream in self.requests:
            response = stream.read(struct.unpack(">i", stream.read(4))[0])
            rows = struct.iter_unpack(">ihqq", response[14 + len(self._topic) : -4])
            self.errors.extend(error for _, error, _, _ in rows if error)
