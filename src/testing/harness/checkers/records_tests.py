"""Tests the decoding of replicas."""

import unittest


from system.conformance.raw_probe import batch, record, varint

from harness.checkers.records import CONTROL, TRANSACTIONAL, Record, committed
from harness.checkers.replicas import Replica


def of_producer(producer: int, base: int, attributes: int = TRANSACTIONAL) -> bytes:
    return bytes(batch([b"v"], attributes=attributes, producer=(producer, 0, 0), base=base))


class RecordTests(unittest.TestCase):
    def test_keys_tombstones_and_the_gaps_of_compaction(self) -> None:
        tombstone = b"\0" + varint(0) + varint(200) + varint(1) + b"b" + varint(-1) + varint(0)
        records = record(0, b"x" * 300, key=varint(1) + b"a") + varint(len(tombstone)) + tombstone
        replica = Replica(208, {7: batch(count=2, last_delta=200, base=7, records=records)})
        self.assertEqual(list(committed(replica)), [Record(7, b"a", b"x" * 300), Record(207, b"b", None)])

    def test_an_abort_hides_its_producer_until_the_marker(self) -> None:
        batches = [of_producer(7, 0), of_producer(8, 1), of_producer(7, 2), of_producer(7, 3, TRANSACTIONAL | CONTROL), of_producer(7, 4)]
        replica = Replica(5, dict(enumerate(batches)), {(0, 7)})
        self.assertEqual([each.offset for each in committed(replica)], [1, 4])
