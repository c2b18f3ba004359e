"""A slow worker whose partitions fill a core's memory for share groups must not starve another group.

The group `slow` has a backlog in 440 partitions. Its worker fetches 1 record, and is then busy.

Expected: the group `workers` gets the jobs of 300 other partitions. With --control, the slow group has 40 partitions.
"""

# tests: rotating; rotating jvm --java

import time
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from system.share_groups.share_clients import ShareConsumer
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

BIG, JOBS = 40 if CONTROL else 440, 300
with Cluster(*ONE, f"queued.max.request.bytes={16 << 20}", count=1) as cluster:
    cluster.begin()
    admin, reset = AdminClient(cluster.client()), ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    for group, topic, partitions in (("slow", "big", BIG), ("workers", "jobs", JOBS)):
        cluster.create(topic, [[1]] * partitions)
        assert cluster.produce(topic, range(partitions), 10) == partitions
        for done in admin.incremental_alter_configs([ConfigResource("group", group, incremental_configs=[reset])]).values():
            done.result()
    slow, end = ShareConsumer(cluster.client(group_id="slow", max_poll_records=1)), time.time() + 60
    slow.subscribe(["big"])
    while not slow.poll(0.5):
        assert time.time() < end, "the slow worker got no record"
    worker, served, end = ShareConsumer(cluster.client(group_id="workers")), set(), time.time() + 30
    worker.subscribe(["jobs"])
    while len(served) < JOBS and time.time() < end:
        served.update(record.partition() for record in worker.poll(0.5) if record.value())
    worker.close()
    slow.close()
finish(len(served) == JOBS, f"{len(served)} of {JOBS} jobs were delivered")
