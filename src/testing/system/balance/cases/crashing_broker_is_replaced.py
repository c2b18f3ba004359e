"""With automatic repair, the replicas of a broker that keeps crashing must be made again elsewhere.

Broker 1, which runs the balancer whenever it is up, is killed as soon as it serves. With --control, all four brokers restart in
turn instead, and nothing may move.
"""

import time
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

SETTINGS = [
    "coreline.cluster.balance=on",
    "coreline.cluster.balance.repair.ms=10000",
    "coreline.cluster.balance.interval.ms=2000",
    "coreline.cores=1",
    "coreline.journal.preallocate=off",
    "coreline.stall.threshold.ms=10000",
]


def repairs() -> list[str]:
    return [decision["text"] for decision in cluster.command(2, "broker", "list")["decisions"] if "keeps restarting" in decision["text"]]


with Cluster(*SETTINGS, count=4) as cluster:
    cluster.begin()
    cluster.command(1, "topic", "create", "orders", "--partitions", 8)
    assert cluster.produce("orders", list(range(8)) * 10, 1000) == 80
    restarts, end, left = 0, time.monotonic() + 40, 6
    while time.monotonic() < end and left:
        victim = restarts % 4 + 1 if CONTROL else 1
        cluster.kill(victim)
        cluster.start(victim)
        restarts += 1
        left = cluster.command(2, "broker", "list")["brokers"][0]["replicas"]
    decided = repairs()
    assert wait_for(lambda: cluster.readable("orders") == 10, 30)
finish(not decided if CONTROL else bool(decided) and left == 0, f"broker 1 has {left} replicas after {restarts} restarts: {decided[:1]}")
