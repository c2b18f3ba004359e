"""Reads single replicas, leaders or not, and compares them. Consumers only ever see the leader's copy."""

import struct
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from hashlib import sha1

from system.conformance.raw_probe import Connection, Reader, array, header, i8, i32, i64, string

FETCH, READ_COMMITTED, FETCH_BYTES = 1, 1, 1 << 20
# Every replica answers this replica id.
LIST_OFFSETS, DEBUGGING, EARLIEST = 2, -2, -2
# The base offset and the length, and the position of the last offset delta.
BATCH_PREFIX, LAST_DELTA_AT = 12, 23


@dataclass
class Replica:
    """What a node returned for one partition, up to the offset `end`."""

    end: int
    # What is kept of each batch, normally a digest, by its base offset.
    batches: dict[int, bytes] = field(default_factory=dict)
    # The first offset and the producer id of each aborted transaction.
    aborted: set[tuple[int, int]] = field(default_factory=set)
    # Why the read ended before the last stable offset.
    error: str | None = None


def digest(batch: bytes) -> bytes:
    return sha1(batch).digest()


def read(server: str, partition: str, start: int, keep: Callable[[bytes], bytes] = digest) -> Replica:
    """Reads from `start` to the last stable offset that the node reports first."""
    replica, stable = Replica(start), None
    try:
        with Connection(server) as connection:
            while replica.error is None and (stable is None or replica.end < stable):
                answer = connection.ask(_fetch(partition, replica.end))
                if not isinstance(answer, Reader):
                    raise ConnectionError("no response")
                reported = _add(replica, answer, keep)
                stable = reported if stable is None else stable
    except OSError as error:
        replica.error = str(error)
    return replica


def read_to(server: str, partition: str, start: int, end: int, seconds: float) -> Replica:
    """Reads again until the replica reaches `end`, for at most `seconds`: a follower learns the high watermark after its leader."""
    until = time.monotonic() + seconds
    while (replica := read(server, partition, start)).end < end and time.monotonic() < until:
        time.sleep(0.5)  # limits the load
    return replica


def local_start(server: str, partition: str) -> int | None:
    """Returns the first offset that a replica has on its own disk, or its end if it has none. Returns None after an error."""
    topic, _, index = partition.rpartition("-")
    wanted = array([string(topic) + array([i32(int(index)) + i64(EARLIEST)])])
    try:
        with Connection(server) as connection:
            answer = connection.ask(bytes(header(LIST_OFFSETS, 1) + i32(DEBUGGING) + wanted))
    except OSError:
        return None
    if not isinstance(answer, Reader):
        return None
    answer.i32(), answer.string(), answer.i32(), answer.i32()
    error, _, offset = answer.i16(), answer.i64(), answer.i64()
    return None if error else int(offset)


def difference(expected: Replica, found: Replica) -> str | None:
    """Returns the first thing that `found` lacks or has wrong, below the end of `expected`."""
    for offset in sorted(expected.batches.keys() | found.batches.keys()):
        if offset < min(expected.end, found.end) and expected.batches.get(offset) != found.batches.get(offset):
            return f"the batch at offset {offset} differs"
    if found.end < expected.end:
        return f"it ends at offset {found.end} instead of {expected.end}{f': {found.error}' if found.error else ''}"
    differing = sorted(offset for offset, _ in expected.aborted ^ found.aborted if offset < expected.end)
    return f"only one of them has aborted the transaction at offset {differing[0]}" if differing else None


def batches(records: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yields the base offset, the next offset and the bytes of each complete batch."""
    at = 0
    while at + LAST_DELTA_AT + 4 <= len(records):
        base, length = struct.unpack_from(">qi", records, at)
        end = at + BATCH_PREFIX + length
        if not at + LAST_DELTA_AT < end <= len(records):
            return
        yield base, base + struct.unpack_from(">i", records, at + LAST_DELTA_AT)[0] + 1, records[at:end]
        at = end


def _fetch(partition: str, offset: int) -> bytes:
    """Returns a consumer's Fetch request of version 11, the first version that followers serve."""
    topic, _, index = partition.rpartition("-")
    wanted = i32(int(index)) + i32(-1) + i64(offset) + i64(-1) + i32(FETCH_BYTES)
    limits = i32(-1) + i32(0) + i32(1) + i32(FETCH_BYTES) + i8(READ_COMMITTED)
    no_session = i32(0) + i32(-1)
    return bytes(header(FETCH, 11) + limits + no_session + array([string(topic) + array([wanted])]) + array([]) + string(""))


def _add(replica: Replica, answer: Reader, keep: Callable[[bytes], bytes]) -> int:
    """Adds a Fetch response to `replica`, and returns the last stable offset."""
    _, error, _, topics = answer.i32(), answer.i16(), answer.i32(), answer.i32()
    if topics == 0:
        replica.error = f"error code {error}"
        return -1
    answer.string(), answer.i32(), answer.i32()
    error, _, stable, _ = answer.i16(), answer.i64(), answer.i64(), answer.i64()
    replica.aborted.update((offset, producer) for producer, offset in answer.array(lambda: (answer.i64(), answer.i64())) or [])
    answer.i32()
    before = replica.end
    for base, end, batch in batches(answer.data() or b""):
        replica.batches[base], replica.end = keep(batch), end
    if error != 0 or replica.end <= before < stable:
        replica.error = f"error code {error}" if error else "no records"
    return int(stable)
