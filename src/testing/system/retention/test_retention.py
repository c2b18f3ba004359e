"""Retention deletes the old segments of a real node, and keeps the others."""

import time

import pytest
from confluent_kafka import Producer

from harness.nodes import until

pytestmark = pytest.mark.settings("log.segment.bytes=1048576", "log.retention.check.interval.ms=100", "log.segment.delete.delay.ms=0")

# More than half of a segment, so that each record has its own.
RECORD_BYTES = 600_000
HOUR_MS = 3_600_000


def fill(node, ages_hours):
    node.run("topic", "create", "events", "--partitions", 1)
    producer = Producer({"bootstrap.servers": node.address, "enable.idempotence": True})
    for offset, age in enumerate(ages_hours):
        producer.produce("events", str(offset).ljust(RECORD_BYTES), timestamp=int(time.time() * 1000) - age * HOUR_MS)
        assert producer.flush(180) == 0
    # Records are acknowledged from the journal, so their segments may appear later.
    until("each record has a segment", lambda: segments(node) == list(range(len(ages_hours))))


def segments(node):
    return sorted(int(file.stem) for file in node.data.glob("events-0/*.log"))


def records(node):
    return [int(word) for word in node.run("consume", "events", "--exit").split()]


def test_by_time(node):
    fill(node, ages_hours=[5, 4, 2, 1, 0])
    node.run("topic", "alter", "events", "--config", f"retention.ms={3 * HOUR_MS}", "--accept-loss")
    until("2 segments are deleted", lambda: len(segments(node)) <= 3, seconds=60)
    assert records(node) == segments(node) == [2, 3, 4]


def test_by_size(node):
    """At least `retention.bytes` must remain, so a limit of 1.5 segments keeps 2."""
    fill(node, ages_hours=[0] * 5)
    node.run("topic", "alter", "events", "--config", f"retention.bytes={RECORD_BYTES * 3 // 2}", "--accept-loss")
    until("3 segments are deleted", lambda: len(segments(node)) <= 2, seconds=60)
    assert records(node) == segments(node) == [3, 4]
