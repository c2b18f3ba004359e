"""With automatic repair, the replicas of a dead disk must be made again, as those of a dead broker are.

Four brokers have two disks each. Broker 3 restarts without its second disk. With --control, the whole of broker 3 is lost.
"""

import shutil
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


def whole() -> int:
    return sum(len(isr) >= 3 for _, isr in cluster.partitions("orders", 1))


with Cluster(*SETTINGS, count=4) as cluster:
    for i in cluster.ids:
        cluster[i].configure(f"log.dirs={cluster[i].data},{cluster[i].data}2")
    cluster.begin()
    cluster.command(1, "topic", "create", "orders", "--partitions", 8)
    assert cluster.produce("orders", list(range(8)) * 10, 1000) == 80
    cluster.kill(3)
    shutil.rmtree(f"{cluster[3].data}2")
    if not CONTROL:
        cluster.start(3)
    assert wait_for(lambda: whole() < 8, 20)
    wait_for(lambda: whole() == 8, 60)
    count, moves = whole(), cluster.metric(1, "coreline_balancer_started_moves_total")
finish(count == 8 and moves > 0, f"{count} of 8 partitions have 3 in-sync replicas after {moves:.0f} moves")
