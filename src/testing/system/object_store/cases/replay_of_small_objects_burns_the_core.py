"""The CPU time of a download from tiered storage must not grow with the contents of the cache.

200 quiet partitions have left 6,400 small objects. One consumer reads them with the smallest cache, and then with the default one.

Expected: the default cache takes at most 1.6 times the CPU time of the smallest. With --control, both replays have the smallest.
"""

# tests: long=5 alone

import os
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_store import data, single, up

PARTITIONS, ROUNDS = 200, 32
CACHE = "coreline.remote.storage.cache.bytes"

with single("remote.log.manager.task.interval.ms=100", "log.retention.check.interval.ms=100") as cluster:
    cluster.begin()
    cluster.create("events", [[1]] * PARTITIONS, remote_storage_enable="true", retention_ms=-1, local_retention_ms=1)
    producer = Producer(cluster.client())
    for rounds in range(1, ROUNDS + 1):
        for partition in range(PARTITIONS):
            producer.produce("events", b"x" * 300, partition=partition)
        assert producer.flush(60) == 0
        until("each record has an object", lambda: len(data(cluster)) >= rounds * PARTITIONS, pause=0.5)

    def replay(cache_bytes: int | None) -> float:
        """Returns the node's milliseconds of user CPU time for each record."""
        cluster.kill(1)
        cluster.configure({CACHE: cache_bytes, "remote.log.manager.task.interval.ms": 600000, "log.retention.check.interval.ms": 600000})
        assert up(cluster)

        def cpu_ms() -> float:
            return 1000 * int(Path(f"/proc/{cluster[1].pid}/stat").read_text().split()[13]) / os.sysconf("SC_CLK_TCK")

        consumer, records, before = Consumer(cluster.client(group_id="unused", enable_auto_commit=False)), list[object](), cpu_ms()
        consumer.assign([TopicPartition("events", partition, -2) for partition in range(PARTITIONS)])

        def has_all() -> bool:
            records.extend(consumer.consume(1000, 0.2))
            return len(records) >= ROUNDS * PARTITIONS

        until("all records are read", has_all, pause=0)
        used = cpu_ms() - before
        consumer.close()
        return used / len(records)

    first, second = replay(4 << 20), replay(4 << 20 if CONTROL else None)
finish(second <= 1.6 * first, f"a record takes {first:.3f} ms of CPU with the smallest cache, and then {second:.3f} ms")
