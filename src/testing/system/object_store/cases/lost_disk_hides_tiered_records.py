"""When a tiered partition loses its only disk, the records in the store must stay readable.

A partition has one replica, on node 3, and all its 300 records are uploaded and in the backup. The disk is replaced, and the
operator holds the unclean election that the controller asks for.

Expected: the 300 records can be read, because no uploaded record within retention is lost by an unclean election.
With --control, node 3 keeps its disk.
"""

# tests: rotating; long=1 root seaweedfs

import shutil
import time
from confluent_kafka import ElectionType, TopicPartition
from confluent_kafka.admin import AdminClient
from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish
from harness.cases.with_store import attach_store

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "remote.log.manager.task.interval.ms=500", "coreline.backup.interval.ms=1000") as cluster:
    store = attach_store(cluster)
    cluster.begin()
    cluster.create("history", [[3]], remote_storage_enable="true", local_retention_ms=1000, retention_ms=-1, min_insync_replicas=1)
    assert cluster.produce("history", [0] * 300, 1000) == 300
    time.sleep(6)
    cluster.kill(3)
    if not CONTROL:
        shutil.rmtree(cluster[3].data)
        cluster.format(3)
    cluster.spawn(3)
    has_leader = lambda: [leader for leader, _ in cluster.partitions("history", 1)] == [3]
    wait_for(lambda: cluster.health(3, "ready") == 200, 20)
    time.sleep(5)
    if not has_leader():
        admin = AdminClient(cluster.client(1))
        admin.elect_leaders(ElectionType.UNCLEAN, [TopicPartition("history", 0)]).result()
    assert wait_for(has_leader, 20)
    time.sleep(3)
    count = cluster.readable("history")
    print(attempt(BINARY, "tier", "status", "--config", cluster[1].config).stdout)
finish(count == 300, f"{count} of 300 uploaded records can be read")
