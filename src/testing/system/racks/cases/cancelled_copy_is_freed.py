"""The partial copy of a cancelled move must be freed, also if the partition had an unclean election before the move began.

The election loses no record here. With --control there is none.
"""

# tests: rotating xfail; rotating --control
# `may_delete_at_once` keeps the copy after any unclean election, because it cannot tell one before the move from one during it.

from harness.nodes import until, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "min.insync.replicas=1", count=5) as cluster:
    cluster.begin(90)
    cluster.create("orders", [[4, 5]], unclean_leader_election_enable="true")
    assert cluster.produce("orders", [0] * 150, 300_000) == 150
    if not CONTROL:
        cluster.stop(5)
        cluster.kill(4)
        cluster.start(5)
        until("node 5 leads", lambda: [leader for leader, _ in cluster.partitions("orders", 1)] == [5], 40)
        cluster.start(4)
        until("both are in sync", lambda: [isr for _, isr in cluster.partitions("orders", 1)] == [[4, 5]], 40)
    assert cluster.produce("orders", [0] * 5, 300_000) == 5
    directory = cluster[3].data / "orders-0"
    cluster.command(1, "reassignment", "start", "orders-0=4,3", "--throttle", "1MiB")
    until("broker 3 has copied records", lambda: any(file.stat().st_size for file in directory.glob("*.log")))
    cluster.command(1, "reassignment", "cancel", "orders")
    wait_for(lambda: not directory.exists(), 30)
    size = sum(file.stat().st_size for file in directory.glob("*.log"))
    finish(
        not directory.exists(), f"{size} bytes stay on broker 3; {cluster.readable('orders')} of 155 records can be read from {cluster.partitions('orders', 1)}"
    )
