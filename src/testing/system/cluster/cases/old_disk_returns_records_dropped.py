"""If the disk with the only replica turns up again after `add-disk`, its records must come back, as the log promises.

Broker 3 has two disks. The second one seems dead after a power loss, so it is replaced, and its partitions have no leader. The
controller logs: "If the old disk still exists, start the broker with it", and then hold an unclean election. The old disk is
intact, and is mounted at its old path again. The operator follows that advice.

Expected: all acknowledged records can be read. With --control, the disk is only absent for one start, and not replaced.
"""

import shutil
import time
from confluent_kafka import Consumer, ElectionType, TopicPartition
from confluent_kafka.admin import AdminClient
from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish


def restart(between):
    cluster.kill(3), between(), cluster.spawn(3)
    assert wait_for(lambda: cluster.health(3, "serving") == 200, 40)
    time.sleep(4)


def take_out():
    second.rename(shelf), second.mkdir()
    if not CONTROL:
        run(BINARY, "storage", "add-disk", "--config", cluster[3].config, second)


with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "coreline.stall.threshold.ms=10000") as cluster:
    second, shelf = cluster.home / "second", cluster.home / "shelf"
    cluster[3].configure(f"log.dirs={cluster[3].data},{second}")
    cluster.begin()
    cluster.create("orders", [[3]] * 8, min_insync_replicas=1)
    assert cluster.produce("orders", list(range(8)) * 50, 100) == 400
    cluster.stop(3), cluster.spawn(3)  # these records are in segments now
    assert cluster.produce("orders", list(range(8)) * 50, 100) == 400
    restart(take_out)
    restart(lambda: (shutil.rmtree(second), shelf.rename(second)))
    admin = AdminClient(cluster.client(1))
    admin.elect_leaders(ElectionType.UNCLEAN, [TopicPartition("orders", p) for p in range(8)]).result()
    assert wait_for(lambda: [leader for leader, _ in cluster.partitions("orders", 1)] == [3] * 8, 30)
    consumer = Consumer(cluster.client(group_id="unused"))
    ends = [consumer.get_watermark_offsets(TopicPartition("orders", p), timeout=20)[1] for p in range(8)]
    consumer.close()
finish(ends == [100] * 8, f"{sum(ends)} of 800 acknowledged records remain; by partition: {ends}")
