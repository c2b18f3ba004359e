"""Records that are deleted while a backup runs must not stop the backups of the whole cluster.

A backup takes about 3 seconds, because a topic gets 320 kB/s and the upload quota is 500 kB/s. The quota stands for the time
that a real store needs for many partitions. Kafka Streams deletes what it has processed from its repartition topics; here
that happens to one small topic every 2 seconds.

Expected: backups complete, so their age stays below 25 s.
With --control, no records are deleted.
"""

# tests: rotating; long=1 root seaweedfs

import os
import time
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_store import attach_store

with Cluster(*ONE, "coreline.backup.interval.ms=5000", "remote.log.manager.copy.max.bytes.per.second=500000", count=1) as cluster:
    store = attach_store(cluster)
    cluster.begin()
    cluster.create("orders", [[1]] * 32)
    cluster.create("app-repartition", [[1]] * 32)
    producer, admin, oldest = Producer(cluster.client()), AdminClient(cluster.client()), 0
    for second in range(70):
        began = time.time()
        for partition in range(32):
            producer.produce("orders", os.urandom(10_000), partition=partition)
            producer.produce("app-repartition", os.urandom(100), partition=partition)
        producer.flush(10)
        if second % 2 == 0 and not CONTROL:
            for deleted in admin.delete_records([TopicPartition("app-repartition", p, second) for p in range(32)]).values():
                deleted.result()
        oldest = max(oldest, cluster.metric(1, "coreline_backup_age_seconds") if second > 5 else 0)
        time.sleep(max(0, began + 1 - time.time()))
finish(oldest < 25, f"the last backup was up to {oldest:.0f} s old, with an interval of 5 s")
