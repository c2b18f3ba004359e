"""A topic is created with `coreline.max.cores=1`, and loses the setting. Then its replicas are reassigned from node 2 to node 3.

Expected: it uses all cores of node 3, like those of the other nodes. With --control, it never has the setting.
"""

from harness.nodes import until
from harness.cases.three_nodes import CONTROL, Cluster, finish

CORES, PARTITIONS = 4, 8
SETTINGS = ["coreline.cores=all", f"coreline.test.shards={CORES}", "coreline.journal.bytes=16777216", "coreline.journal.preallocate=off"]


def cores_on(node):
    return [row["core"] for row in cluster.command(node, "partition", "describe", "--topic", "orders")["partitions"]]


def is_in_sync_on(*nodes):
    return all([in_sync for _, in_sync in cluster.partitions("orders", node)] == [list(nodes)] * PARTITIONS for node in nodes)


with Cluster(*SETTINGS, "coreline.stall.threshold.ms=60000") as cluster:
    cluster.begin(90)
    cluster.create("orders", [[1, 2]] * PARTITIONS, **({} if CONTROL else {"coreline_max_cores": 1}))
    until("the topic is known", lambda: is_in_sync_on(1, 2))
    cluster.run("topic", "alter", "orders", "--delete-config", "coreline.max.cores")
    even = sorted(list(range(CORES)) * (PARTITIONS // CORES))
    until("the topic uses all cores", lambda: sorted(cores_on(1)) == sorted(cores_on(2)) == even, 120)
    cluster.command(1, "reassignment", "start", *(f"orders-{partition}=1,3" for partition in range(PARTITIONS)))
    until("the replicas are on node 3", lambda: is_in_sync_on(1, 3))
    found = cores_on(3)
    finish(len(set(found)) == CORES, f"the partitions are on the cores {found} of node 3, and on {cores_on(1)} of node 1")
