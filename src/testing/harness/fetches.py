"""Fetch version 4 on a plain socket, for tests and benchmarks that decide when a response is read, or for which a real client is too slow."""

import socket
import ssl
import struct
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from harness.nodes import Failure
from harness.nodes.commands import PATIENCE_S

# The defaults of Java's consumer.
PARTITION_BYTES, RESPONSE_BYTES = 1 << 20, 50 << 20
# Index, error code, high watermark, last stable offset, number of aborted transactions, size of the records.
PARTITION_HEADER = struct.Struct(">ihqqii")
# Base offset, size after this field, last offset delta.
BATCH_HEADER = struct.Struct(">qi11xi")
LOG_OVERHEAD = 12


@dataclass
class Fetched:
    """One partition of a response. Its batches are valid until the connection receives the next response."""

    partition: int
    high_watermark: int
    # Of all records, including a partial batch.
    size: int
    batches: list[memoryview]

    @property
    def next_offset(self) -> int:
        base, _, delta = BATCH_HEADER.unpack_from(self.batches[-1])
        return int(base + delta + 1)


def whole_batches(records: memoryview) -> Iterator[memoryview]:
    """Leaves out the partial batch with which a broker may end."""
    at = 0
    while at + BATCH_HEADER.size <= len(records):
        size = LOG_OVERHEAD + BATCH_HEADER.unpack_from(records, at)[1]
        if size < BATCH_HEADER.size:
            raise Failure(f"the batch at byte {at} of a response has the size {size}")
        if at + size > len(records):
            return
        yield records[at : at + size]
        at += size


class Fetcher:
    """A connection to 127.0.0.1 that fetches from one topic. Responses of up to `buffer_bytes` cause no allocation and no page fault."""

    def __init__(self, port: int, topic: str, tls: ssl.SSLContext | None = None, buffer_bytes: int = 0) -> None:
        self.topic, self._buffer = topic, memoryview(bytearray(b"\1") * buffer_bytes)
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # Python's own timeout makes a socket non-blocking, and MSG_WAITALL ineffective.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", PATIENCE_S, 0))
        self._flags = 0 if tls else socket.MSG_WAITALL
        if tls:
            self.socket.settimeout(PATIENCE_S)
            self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")

    def close(self) -> None:
        self.socket.close()

    def request(self, offsets: Mapping[int, int], partition_bytes: int = PARTITION_BYTES) -> None:
        """Sends a request for an offset of each partition. The broker may wait 100 ms for records."""
        body = struct.pack(">hhih iiiib ih", 1, 4, 0, 0, -1, 100, 1, RESPONSE_BYTES, 0, 1, len(self.topic)) + self.topic.encode()
        body += struct.pack(">i", len(offsets)) + b"".join(struct.pack(">iqi", *position, partition_bytes) for position in offsets.items())
        self.socket.sendall(struct.pack(">i", len(body)) + body)

    def response(self) -> list[Fetched]:
        """Reads the next response, in which no partition may have an error."""
        body = self._receive(int.from_bytes(self._receive(4), "big"))
        at, partitions = 18 + len(self.topic), []
        for _ in range(int.from_bytes(body[at - 4 : at], "big")):
            partition, error, high_watermark, _, _, size = PARTITION_HEADER.unpack_from(body, at)
            if error:
                raise Failure(f"error code {error} in a fetch of {self.topic}-{partition}")
            first = at + PARTITION_HEADER.size
            at = first + max(size, 0)
            partitions.append(Fetched(partition, high_watermark, at - first, list(whole_batches(body[first:at]))))
        return partitions

    def _receive(self, size: int) -> memoryview:
        if size > len(self._buffer):
            self._buffer = memoryview(bytearray(size))
        at = 0
        while at < size:
            if not (received := self.socket.recv_into(self._buffer[at:size], size - at, self._flags)):
                raise Failure(f"the broker closed the connection after {at} of {size} bytes")
            at += received
        return self._buffer[:size]
