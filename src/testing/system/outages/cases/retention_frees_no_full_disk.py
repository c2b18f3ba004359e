"""Retention must free a full disk, also if no partition has a second segment yet.

With segments of 1 GiB, a disk of 20 GiB is full before any of 24 partitions has rolled one. troubleshooting.md says that a
lower retention.ms works even if all disks are full.

Expected: within 40 s, most of the space is free, and writes are accepted again. With the default reserve, offsets can be committed meanwhile.
With --control, the producer stops before the disk is full.
"""

# tests: quick root mkfs; rotating root mkfs RESERVE=0; rotating root mkfs RESERVE=0 FILE_SYSTEM=xfs; rotating root mkfs RESERVE=0 --delete-records
import os
import re
import shutil
import sys
from confluent_kafka import OFFSET_END, Consumer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness.cases.three_nodes import CONTROL, Cluster, finish, wait_for

SETTINGS = [
    "default.replication.factor=1",
    "min.insync.replicas=1",
    "coreline.cores=1",
    "coreline.journal.bytes=16777216",
    "log.retention.check.interval.ms=1000",
    "log.segment.delete.delay.ms=500",
]
PARTITIONS = list(range(6))

with Cluster(*SETTINGS, count=1) as cluster:
    disk = cluster.own_disk(1, 120)
    cluster.configure({"coreline.disk.reserve.bytes": os.environ.get("RESERVE")})
    cluster.begin()
    cluster.create("orders", [[1]] * len(PARTITIONS))
    for _ in range(5 if CONTROL else 60):
        if cluster.produce("orders", PARTITIONS * 100, 10_000, seconds=4) == 0:
            break
    if "RESERVE" not in os.environ and not CONTROL:
        assert shutil.disk_usage(disk).free > 10 << 20 and cluster.status(1)[0] == 1
        consumer = Consumer(cluster.client(group_id="billing"))
        assert consumer.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)[0].error is None
        consumer.close()
        assert wait_for(lambda: re.search("is nearly full; .*orders ", cluster.status(1)[1]), 60)
    if "--delete-records" in sys.argv:
        admin = AdminClient(cluster.client())
        for deletion in admin.delete_records([TopicPartition("orders", index, OFFSET_END) for index in PARTITIONS]).values():
            deletion.result()
    else:
        cluster.command(1, "topic", "alter", "orders", "--config", "retention.ms=1000", "--accept-loss")
    wait_for(lambda: shutil.disk_usage(disk).free > 80 << 20, 40)
    free = shutil.disk_usage(disk).free >> 20
    count = cluster.produce("orders", PARTITIONS * 100, 10_000, seconds=15)
finish(free >= 80 and count == 600, f"with all records expired, {free} of 120 MiB are free, and {count} of 600 new records are acknowledged")
