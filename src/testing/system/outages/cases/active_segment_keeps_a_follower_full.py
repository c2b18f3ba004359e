"""A lower retention.ms must free a full follower while producers continue, although each partition has a single segment.

Expected: the leader rolls its segment, and the follower is in sync again. With --control, its disk has enough space.
With --tiered, the topic is tiered, and its local retention is lowered.
"""

# tests: rotating root mkfs; rotating root mkfs --tiered
import sys
from harness.cases.three_nodes import CONTROL, Cluster, finish, wait_for

TIERED = "--tiered" in sys.argv


def is_in_sync():
    return 3 in cluster.partitions("orders", 1)[0][1]


with Cluster("coreline.cores=1", "coreline.journal.bytes=16777216", "log.retention.check.interval.ms=1000") as cluster:
    cluster.own_disk(3, 1000 if CONTROL else 90)
    if TIERED:
        (cluster.home / "store").mkdir()
        cluster.configure(f"coreline.remote.storage.url=file://{cluster.home}/store", "remote.log.manager.task.interval.ms=1000")
    cluster.begin()
    cluster.create("orders", [[1, 2, 3]], remote_storage_enable=str(TIERED).lower())
    assert cluster.produce("orders", [0] * 100, 900_000, seconds=90) == 100
    assert CONTROL or wait_for(lambda: not is_in_sync(), 60)
    cluster.command(1, "topic", "alter", "orders", "--config", "local." * TIERED + "retention.ms=10000", "--accept-loss")
    is_back = wait_for(lambda: cluster.produce("orders", [0], 100) == 1 and is_in_sync(), 60)
    assert not TIERED or cluster.readable("orders", 60) > 100, "the object store has the deleted records"
finish(is_back, f"broker 3 is {'in sync' if is_back else 'out of sync'}")
