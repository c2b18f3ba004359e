"""Moving a replica must not depend on another replica of the partition that is down, unless writes need it.

Five brokers hold two partitions on 1, 4 and 5. Broker 5 is shut down, and broker 4 is decommissioned. The move of the first
partition must complete. The second has min.insync.replicas=3, so its move must say that it waits for broker 5, and complete when
that is back. With --control, broker 5 keeps running.
"""

from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

SETTINGS = ["coreline.cores=1", "coreline.journal.preallocate=off", "coreline.stall.threshold.ms=10000"]
WAIT = "broker 5, which is fenced, because min.insync.replicas is 3"


def says(*words: str) -> bool:
    return WAIT in attempt(BINARY, *words, "--bootstrap-server", cluster.address(1)).stdout


with Cluster(*SETTINGS, count=5) as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 4, 5]])
    cluster.create("strict", [[1, 4, 5]], min_insync_replicas=3)
    assert cluster.produce("orders", [0] * 100, 1000) == 100
    if not CONTROL:
        cluster.stop(5)
    cluster.command(1, "broker", "decommission", 4, "--no-wait")
    has_moved = wait_for(lambda: any(4 not in isr and len(isr) > 1 for _, isr in cluster.partitions("orders", 1)), 60)
    is_explained = CONTROL or wait_for(lambda: says("reassignment", "list") and says("broker", "list") and says("status"), 30)
    if not CONTROL:
        # The cluster's own start would also wait for broker 4, which may be unregistered by then.
        cluster[5].start()
    status = cluster.command(1, "broker", "decommission", 4, timeout=60)["status"]
finish(has_moved and is_explained and status == "complete", f"moved without broker 5: {has_moved}; the other move says why not: {is_explained}")
