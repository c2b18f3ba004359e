"""A backup of 2,000 quiet partitions stays cheap once earlier backups expire, and their objects are deleted.

Three nodes take a backup after each record of 2.5 kB to each partition, and keep it for a few seconds. Packs are merged every 32 backups,
so the requests are counted over 32 of them, after the first deletions.

Expected: a backup makes at most 30 requests, and about as many packs are deleted as are written.
"""

# tests: long=10 root alone seaweedfs

from collections import Counter

from confluent_kafka import Producer
from harness.cases.counted_store import CountedStore
from harness.cases.three_nodes import Cluster, finish

PARTITIONS, CYCLE = 2000, 32
EXPIRY = ["coreline.backup.keep.ms=5000", "coreline.backup.delete.delay.ms=0"]

with Cluster("coreline.backup.interval.ms=60000", *EXPIRY, "min.insync.replicas=1", "coreline.journal.preallocate=off") as cluster:
    store = CountedStore(cluster)
    cluster.begin()
    cluster.run("topic", "create", "events", "--partitions", PARTITIONS, "--replication-factor", 1)
    producer = Producer(cluster.client())

    def back_up(times):
        for _ in range(times):
            for partition in range(PARTITIONS):
                producer.produce("events", bytes(2500), partition=partition)
            assert producer.flush(120) == 0
            cluster.command(1, "backup", "create", timeout=120)

    back_up(CYCLE + CYCLE // 2)
    made, _ = store.during(lambda: back_up(CYCLE))

kinds = Counter(each.method if each.names is None else "LIST" for each in made)
figures = ", ".join(f"{count / CYCLE:.1f} {kind}" for kind, count in kinds.most_common())
finish(len(made) <= 30 * CYCLE and kinds["DELETE"] >= 6 * CYCLE, f"{len(made) / CYCLE:.1f} requests a backup: {figures}")
