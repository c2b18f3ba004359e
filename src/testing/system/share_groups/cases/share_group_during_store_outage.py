"""While the object store hangs, a share group must still get the records that are on the broker's disk, and must lose none.

tiered-storage.md says that consumers of local records are not affected by an outage. A worker subscribes to `jobs`, which is
not tiered, and to `archive`, whose 8 partitions have a backlog in the store. The store does not answer reads for 100 s.
The client waits 30 s for a response, as Java's does. The delivery limit is 2, only to keep the run short.

Expected: all 20 jobs arrive during the outage. With --control, the store answers.
"""

# tests: rotating; rotating jvm --java

import time
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from system.share_groups.hanging_store import answers, serve, uploads
from harness.nodes import wait_for
from system.share_groups.share_clients import ShareConsumer
from harness.cases.three_nodes import CONTROL, Cluster, finish


def work(seconds):
    end = time.time() + seconds
    while time.time() < end and len(jobs) < 20:
        jobs.update(record.offset() for record in consumer.poll(0.5) if record.topic() == "jobs")
    return len(jobs)


jobs = set()
with Cluster(
    "coreline.journal.preallocate=off",
    "coreline.cores=1",
    "remote.log.manager.task.interval.ms=500",
    "log.retention.check.interval.ms=500",
    "min.insync.replicas=1",
    "group.share.delivery.count.limit=2",
    count=1,
) as cluster:
    serve(cluster)
    cluster.begin()
    cluster.create("jobs", [[1]]), cluster.create("archive", [[1]] * 8, remote_storage_enable="true", local_retention_ms=1000)
    assert cluster.produce("archive", list(range(8)) * 5, 1000) == 40 and cluster.produce("jobs", [0] * 20, 100) == 20
    assert wait_for(lambda: uploads() >= 8, 40), "the records were not uploaded"
    time.sleep(5)  # until local retention has removed them
    admin, reset = AdminClient(cluster.client()), ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    for done in admin.incremental_alter_configs([ConfigResource("group", "workers", incremental_configs=[reset])]).values():
        done.result()
    CONTROL or answers.clear()
    consumer = ShareConsumer(cluster.client(group_id="workers", socket_timeout_ms=30000))
    consumer.subscribe(["jobs", "archive"])
    during = work(100)
    answers.set()
    after = work(35)
    print(f"{cluster.metric(1, 'coreline_share_group_lag'):.0f} records are left for the group")
    consumer.close()
finish(during == 20, f"{during} of 20 local records arrived during the outage, and {after} in all")
