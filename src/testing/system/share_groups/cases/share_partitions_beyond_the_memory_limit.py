"""A share group that has more partitions than a core's memory for share groups holds must not starve some of them.

The memory for requests is that of a small machine, 16 MiB for the core. (With the largest default, the limit is 3,584 partitions.)
A worker subscribes to a topic with 600 partitions, each of which has 1 job.

Expected: the memory holds 448 of them, they take turns with the others, and all jobs arrive. With --control, the topic has 400 partitions.
"""

# tests: rotating; rotating jvm --java

import time
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from system.share_groups.share_clients import ShareConsumer
from harness.cases.three_nodes import CONTROL, Cluster, finish

JOBS = 400 if CONTROL else 600
with Cluster(
    "coreline.journal.preallocate=off",
    "default.replication.factor=1",
    "min.insync.replicas=1",
    "coreline.cores=1",
    f"queued.max.request.bytes={16 << 20}",
    count=1,
) as cluster:
    cluster.begin()
    cluster.create("jobs", [[1]] * JOBS)
    assert cluster.produce("jobs", range(JOBS), 10) == JOBS
    admin, reset = AdminClient(cluster.client()), ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    for done in admin.incremental_alter_configs([ConfigResource("group", "workers", incremental_configs=[reset])]).values():
        done.result()
    consumer, served, end = ShareConsumer(cluster.client(group_id="workers")), set(), time.time() + 90
    consumer.subscribe(["jobs"])
    while len(served) < JOBS and time.time() < end:
        served.update(record.partition() for record in consumer.poll(0.5) if record.value())
    consumer.commit_sync()
    lag = cluster.metric(1, "coreline_share_group_backlog_records")
    consumer.close()
finish(len(served) == JOBS and lag == 0, f"{len(served)} of {JOBS} jobs were delivered, and the metrics report a lag of {lag:.0f}")
