"""When a rack returns after an automatic repair, partitions must be spread over all racks again.

Brokers 1 and 4 are in rack a, 2 in rack b, and 3 in rack c. Rack c is away for longer than the repair time, so each partition
gets two replicas in rack a. Then it returns. With --control, `coreline cluster balance` is run by hand.
"""

from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

SETTINGS = [
    "coreline.cluster.balance=on",
    "coreline.cluster.balance.repair.ms=3000",
    "coreline.cluster.balance.interval.ms=2000",
    "coreline.cores=1",
    "coreline.journal.preallocate=off",
    "coreline.stall.threshold.ms=10000",
]


def in_sync() -> list[list[int]]:
    return [isr for _, isr in cluster.partitions("orders", 1)]


with Cluster(*SETTINGS, count=4) as cluster:
    for i, rack in zip(cluster.ids, "abca"):
        cluster[i].configure(f"broker.rack={rack}")
    cluster.begin()
    cluster.command(1, "topic", "create", "orders", "--partitions", 8)
    assert cluster.produce("orders", list(range(8)) * 10, 1000) == 80
    cluster.kill(3)
    assert wait_for(lambda: in_sync() == [[1, 2, 4]] * 8, 60), "there was no repair"
    cluster.start(3)
    assert wait_for(lambda: cluster.health(3, "ready") == 200, 30)
    if CONTROL:
        cluster.command(1, "cluster", "balance", timeout=60)
    wait_for(lambda: sum(3 in isr for isr in in_sync()) == 8, 60)
    count = sum(3 in isr for isr in in_sync())
finish(count == 8, f"{count} of 8 partitions have a replica in the rack that has returned")
