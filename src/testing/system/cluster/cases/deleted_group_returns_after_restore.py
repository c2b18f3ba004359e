"""A consumer group that was deleted must stay deleted when a node is restored from an older copy, as operations.md says.

The coordinator's node is copied, the group is deleted, and compaction removes its tombstones from __consumer_offsets. The node is then restored,
and becomes the coordinator again. With --control it keeps its disk.
"""

# tests: quick

import os
import shutil
import signal
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness.nodes import BINARY, attempt, run, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster(
    "coreline.journal.preallocate=off",
    "coreline.cores=1",
    "coreline.stall.threshold.ms=10000",
    "log.cleaner.backoff.ms=200",
    "offsets.topic.num.partitions=1",
    "offsets.topic.segment.bytes=1048576",
    "log.roll.ms=500",
    "log.cleaner.delete.retention.ms=500",
    "log.cleaner.min.cleanable.ratio=0.01",
) as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 2, 3]])
    deleted, other = (Consumer(cluster.client(group_id=name)) for name in ("deleted", "other"))
    deleted.committed([TopicPartition("orders", 0)], timeout=30)
    deleted.commit(offsets=[TopicPartition("orders", 0, 7)], asynchronous=False)
    leader = lambda: cluster.partitions("__consumer_offsets", 1)[0][0]
    node = leader()
    cluster[node].signal(signal.SIGSTOP)
    run("cp", "-a", cluster[node].data, cluster.home / "copy")
    cluster[node].signal(signal.SIGCONT)
    admin = AdminClient(cluster.client())
    admin.delete_consumer_groups(["deleted"])["deleted"].result()

    def tombstones_are_gone():
        other.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
        segments = [list(cluster[i].data.glob("__consumer_offsets-0/*.log")) for i in cluster.ids]
        try:
            return all(len(files) > 1 and not any(b"deleted" in file.read_bytes() for file in files) for files in segments)
        except FileNotFoundError:
            return False

    assert wait_for(tombstones_are_gone, 70), "the tombstones were not removed"
    cluster.kill(node)
    if not CONTROL:
        shutil.rmtree(cluster[node].data)
        os.rename(cluster.home / "copy", cluster[node].data)
        shutil.rmtree(cluster[node].data / "__cluster_metadata-0")
        os.remove(cluster[node].data / "meta.properties")
        cluster.format(node)
    cluster.spawn(node)
    assert wait_for(lambda: cluster.health(node, "ready") == 200, 60), "the node did not return"
    assert wait_for(lambda: sum(map(len, (isr for _, isr in cluster.partitions("__consumer_offsets", node)))) == 3, 30)
    assert wait_for(
        lambda: leader() == node or attempt(BINARY, "broker", "maintenance", str(leader()), "on", "--bootstrap-server", cluster.address(node)).returncode == 0,
        40,
    )
    assert wait_for(lambda: leader() == node, 30)
    offset = Consumer(cluster.client(group_id="deleted")).committed([TopicPartition("orders", 0)], timeout=30)[0].offset
    finish(offset < 0, f"the committed offset of the deleted group is {offset}")
