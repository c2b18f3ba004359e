"""Adding a broker with the one command of cluster.md must not delete records that the cluster keeps for ever.

All three nodes have log.retention.hours=-1 in their files, and a topic has records that are 30 days old. A fourth broker starts
with --join, and `coreline cluster balance` gives it its share.

Expected: all records remain. The join or the balancing may also be refused. With --control, it is given the setting.
"""

import time
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

COMMON = ["log.retention.check.interval.ms=2000", "coreline.cores=1", "coreline.journal.preallocate=off", "coreline.stall.threshold.ms=10000"]

with Cluster("log.retention.hours=-1", *COMMON) as cluster:
    cluster.begin()
    cluster.command(1, "topic", "create", "ledger", "--partitions", 8)
    producer = Producer(cluster.client())
    for n in range(800):
        producer.produce("ledger", b"entry", partition=n % 8, timestamp=int((time.time() - 30 * 86400) * 1000))
    assert producer.flush(30) == 0
    cluster.join(4, *COMMON, *["log.retention.hours=-1"] * CONTROL)
    wait_for(lambda: cluster.health(4, "ready") == 200, 30)
    attempt(BINARY, "cluster", "balance", "--bootstrap-server", cluster.address(1), seconds=90)
    time.sleep(10)
    cluster[4].end()  # the records are gone from the other replicas, too
    assert wait_for(lambda: (now := cluster.partitions("ledger", 1)) and all(leader in (1, 2, 3) for leader, _ in now), 30)
    consumer = Consumer(cluster.client(group_id="unused"))
    ranges = [consumer.get_watermark_offsets(TopicPartition("ledger", p), timeout=20) for p in range(8)]
    count = sum(end - start for start, end in ranges)
    consumer.close()
finish(count == 800, f"{count} of 800 records remain")
