"""Prebuilt Produce requests of version 7 on a plain socket, for benchmarks in which a real client would be the limit, or would pause."""

import socket
import struct
import time
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from harness.nodes.commands import PATIENCE_S
from system.conformance import raw_probe

VERSION = 7
# Index, error code, base offset, log append time, log start offset.
PARTITION_RESULT = struct.Struct(">4xhq16x")


class Result(NamedTuple):
    error: int
    base_offset: int


def encode_batch(values: Sequence[bytes], codec_bits: int = 0, compress: Callable[[bytes], bytes] = bytes) -> tuple[bytes, int]:
    """Returns a batch, and the size that it has without compression. Python computes its checksum, so that takes milliseconds."""
    records = b"".join(raw_probe.record(offset, value) for offset, value in enumerate(values))
    compressed = compress(records)
    batch = raw_probe.batch(values, attributes=codec_bits, time_ms=time.time_ns() // 10**6, records=compressed)
    return batch, len(batch) - len(compressed) + len(records)


def encode_request(topic: str, batches: Mapping[int, bytes], acks: int) -> bytes:
    """Returns a frame with a batch for each of these partitions."""
    return bytes(raw_probe.data(raw_probe.produce(VERSION, [(topic, list(batches.items()))], acks)))


class ProduceConnection:
    """A connection to 127.0.0.1, on which requests for one topic may be pipelined."""

    def __init__(self, port: int, topic: str) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), PATIENCE_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._responses = self._socket.makefile("rb")
        # The correlation id, the number of topics, the name, and the number of partitions.
        self._results_at = 14 + len(topic)

    def close(self) -> None:
        self._responses.close()
        self._socket.close()

    def send(self, request: bytes) -> None:
        self._socket.sendall(request)

    def receive(self) -> list[Result]:
        body = self._read(int.from_bytes(self._read(4)))
        # The throttle time is last.
        return [Result(*fields) for fields in PARTITION_RESULT.iter_unpack(body[self._results_at : -4])]

    def _read(self, size: int) -> bytes:
        if len(read := self._responses.read(size)) < size:
            raise ConnectionError("the broker has closed the connection")
        return read
