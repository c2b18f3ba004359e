"""Counts the changes of leaders, and the duplicates that they cause, while a producer with librdkafka's defaults writes."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient
from harness.cases.three_nodes import Cluster

TOPIC = "orders"


@dataclass
class Counts:
    changes: int
    sent: int
    stored: int

    def __str__(self) -> str:
        return f"{self.changes} leader changes; {self.sent} records sent, {self.stored} stored"


def count_changes(cluster: Cluster, seconds: float, step: Callable[[], None], end: Callable[[], None]) -> Counts:
    """Writes 10 records per second to a new partition, and calls `step` before each. `end` must end the fault."""
    cluster.create(TOPIC, [[1, 2, 3]])
    assert cluster.produce(TOPIC, [0], 10) == 1
    producer, admin = Producer(cluster.client()), AdminClient(cluster.client(1))
    leaders: list[int] = []
    sent, until = 0, time.monotonic() + seconds
    try:
        while time.monotonic() < until:
            step()
            producer.produce(TOPIC, str(sent), partition=0)
            sent += 1
            time.sleep(0.1)
            if sent % 5 == 1:
                leaders += _leader(admin)
    finally:
        end()
    assert producer.flush(120) == 0 and leaders
    return Counts(sum(a != b for a, b in zip(leaders, leaders[1:])), sent, cluster.readable(TOPIC, 60) - 1)


def _leader(admin: AdminClient) -> list[int]:
    """Returns the leader; nothing if there is none, or no response."""
    try:
        leader = admin.list_topics(TOPIC, timeout=2).topics[TOPIC].partitions[0].leader
    except KafkaException, KeyError:
        return []
    return [leader] if leader >= 0 else []
