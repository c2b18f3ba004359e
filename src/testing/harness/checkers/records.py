"""Decodes the uncompressed batches of a replica as a consumer with read_committed does. Compacted replicas differ in their batches."""

import struct
from collections.abc import Iterator
from dataclasses import dataclass

from harness.checkers.replicas import Replica

ATTRIBUTES_AT, PRODUCER_AT, COUNT_AT, RECORDS_AT = 21, 43, 57, 61
CODEC, TRANSACTIONAL, CONTROL = 0x07, 0x10, 0x20


@dataclass(frozen=True)
class Record:
    offset: int
    key: bytes | None
    value: bytes | None


def committed(replica: Replica) -> Iterator[Record]:
    """Yields the records that were not aborted. The replica must have been read with `keep=bytes`."""
    aborts, aborting = sorted(replica.aborted, reverse=True), set[int]()
    for base, batch in sorted(replica.batches.items()):
        (attributes,), (producer,) = struct.unpack_from(">h", batch, ATTRIBUTES_AT), struct.unpack_from(">q", batch, PRODUCER_AT)
        assert not attributes & CODEC, f"the batch at offset {base} is compressed"
        while aborts and aborts[-1][0] <= base:
            aborting.add(aborts.pop()[1])
        if attributes & CONTROL:
            aborting.discard(producer)
        elif not (attributes & TRANSACTIONAL and producer in aborting):
            yield from _records(base, batch)


def _records(base: int, batch: bytes) -> Iterator[Record]:
    start = RECORDS_AT
    for _ in range(struct.unpack_from(">i", batch, COUNT_AT)[0]):
        length, at = _varint(batch, start)
        start = at + length
        _, at = _varint(batch, at + 1)  # the attributes and the timestamp
        delta, at = _varint(batch, at)
        key, at = _bytes(batch, at)
        yield Record(base + delta, key, _bytes(batch, at)[0])


def _bytes(batch: bytes, at: int) -> tuple[bytes | None, int]:
    length, at = _varint(batch, at)
    return (None, at) if length < 0 else (batch[at : at + length], at + length)


def _varint(batch: bytes, at: int) -> tuple[int, int]:
    """Returns a zigzag-encoded number, and the position after it."""
    number = shift = 0
    while True:
        byte, at = batch[at], at + 1
        number, shift = number | (byte & 0x7F) << shift, shift + 7
        if byte < 0x80:
            return number >> 1 ^ -(number & 1), at
