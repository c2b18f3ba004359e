"""A shorter retention must free the disk of a broker that is full.

A topic fills the disk of broker 3. The broker leaves the ISR, and the others go on. The operator lowers retention.bytes, as
"The disk is full" in troubleshooting.md advises, and the leaders delete everything that broker 3 has of the topic.

Expected: broker 3 deletes the expired records, and is in sync again, without waiting for the next retention check.
With --control, the retention is lowered before the disk is full.
"""

# tests: rotating root mkfs RESERVE=0; long=2 root mkfs RESERVE=0 FILE_SYSTEM=xfs; long=2 root mkfs
import os
import shutil
import time
from confluent_kafka import Producer
from harness.cases.three_nodes import BINARY, CONTROL, Cluster, finish, run, wait_for

SETTINGS = ["coreline.cores=1", "log.segment.delete.delay.ms=500"]
PARTITIONS = 12

with Cluster(*SETTINGS, *(["log.retention.check.interval.ms=2000"] if CONTROL else [])) as cluster:
    disk = cluster.own_disk(3, 400)
    cluster.configure({"coreline.disk.reserve.bytes": os.environ.get("RESERVE")})
    cluster.begin()
    # The first retention check, 30 s after startup, must not do the work.
    first_check_ends = time.monotonic() + 33
    cluster.create("orders", [[1, 2, 3], [2, 3, 1], [3, 1, 2]] * 4, segment_bytes=4 << 20)
    producer = Producer(cluster.client(enable_idempotence=True))
    for _ in range(100 if CONTROL else 800):
        for number in range(60):
            producer.produce("orders", os.urandom(10000), partition=number % PARTITIONS)
        assert producer.flush(40) == 0
    time.sleep(max(0, first_check_ends - time.monotonic()))
    lowered = time.monotonic()
    run(BINARY, "topic", "alter", "orders", "--config", "retention.bytes=1000000", "--accept-loss", "--bootstrap-server", cluster.address(1))

    def in_sync():
        return sum(3 in isr for _, isr in cluster.partitions("orders", 1))

    def is_mended():
        return in_sync() == PARTITIONS and shutil.disk_usage(disk).free > 100 << 20

    mended = wait_for(is_mended, 90)
    figure = f"after {time.monotonic() - lowered:.0f} s, broker 3 has {shutil.disk_usage(disk).free >> 20} MiB free, and is in sync in {in_sync()} of {PARTITIONS} partitions"
finish(mended, figure)
