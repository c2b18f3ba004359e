"""Keys that were deleted while a broker was away must stay deleted when that broker takes its share again.

Four brokers with automatic balancing hold a compacted topic. Broker 4 is shut down, all keys get tombstones, the balancer
re-creates its replicas elsewhere, and compaction removes the tombstones. Then broker 4 returns with its disk, and
`coreline cluster balance` gives it replicas again. The other brokers are then put into maintenance in turn. Only the waiting
times are shorter than by default.

Expected: no deleted key can be read. With --control, the tombstones are written before broker 4 is shut down.
"""

# tests: long=2 alone
# Its 64 replicas each roll a segment a second, which needs an idle disk: on a busy one, compaction falls ever further behind.

import time
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

PARTITIONS = range(32)
SETTINGS = [
    "coreline.cluster.balance=on",
    "coreline.cluster.balance.repair.ms=3000",
    "coreline.cluster.balance.interval.ms=2000",
    "log.cleaner.backoff.ms=500",
    "coreline.cores=1",
    "coreline.journal.preallocate=off",
    "coreline.stall.threshold.ms=10000",
]


def write(key, value):
    for partition in PARTITIONS:
        producer.produce("accounts", key=key, value=value, partition=partition)
    assert producer.flush(30) == 0


def records_of(key):
    consumer = Consumer(cluster.client(1, 2, 3, group_id="unused", enable_auto_commit=False, enable_partition_eof=True))
    consumer.assign([TopicPartition("accounts", partition, -2) for partition in PARTITIONS])
    found, ended, end = [], set(), time.time() + 30
    while len(ended) < len(PARTITIONS):
        assert time.time() < end, "the topic cannot be read"
        if (record := consumer.poll(0.5)) is not None and record.error():
            ended.add(record.partition())
        elif record is not None and record.key() == key:
            found.append((record.partition(), record.value()))
    consumer.close()
    return found


with Cluster(*SETTINGS, count=4) as cluster:
    cluster.begin()
    options = ["cleanup.policy=compact", "segment.ms=1000", "delete.retention.ms=1000", "min.cleanable.dirty.ratio=0.01", "min.insync.replicas=1"]
    cluster.command(1, "topic", "create", "accounts", "--partitions", len(PARTITIONS), "--replication-factor", 2, *(f"--config={o}" for o in options))
    producer = Producer(cluster.client(1, 2, 3, enable_idempotence=True))
    write(b"closed", b"old value")
    write(b"closed" if CONTROL else b"other", None)
    cluster.stop(4)
    write(b"closed", None)
    assert wait_for(lambda: write(b"tick", b"x") or not records_of(b"closed"), 70), "the tombstones were not removed"
    cluster.spawn(4)
    assert wait_for(lambda: cluster.health(4, "ready") == 200, 30)
    cluster.command(1, "cluster", "balance", timeout=70)
    back = set()
    for other in 1, 2, 3:  # so that broker 4 also leads partitions for which it is not the first choice
        cluster.command(1, "broker", "maintenance", other, "on")
        back |= {partition for partition, value in records_of(b"closed") if value is not None}
        cluster.command(1, "broker", "maintenance", other, "off", "--no-wait")
finish(not back, f"the deleted key has its old value in {len(back)} of {len(PARTITIONS)} partitions {sorted(back)}")
