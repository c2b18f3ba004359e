"""A disk that is filling up must be relieved also while one other broker is down, as balancing.md promises.

Broker 4 of 5 has a small disk, and shares 8 partitions with brokers 1 and 5. Broker 5 is shut down in maintenance. Producers
fill the disk of broker 4 beyond coreline.cluster.balance.disk.percent, and automatic balancing is turned on.

Expected: broker 4 gives up replicas. With --control, broker 5 keeps running.
"""

# tests: rotating root mkfs
import signal
from harness.cases.three_nodes import CONTROL, Cluster, finish, wait_for

SETTINGS = [
    "coreline.cores=1",
    "coreline.journal.preallocate=off",
    "coreline.journal.bytes=16777216",
    "coreline.stall.threshold.ms=10000",
    "coreline.cluster.balance.interval.ms=2000",
    "coreline.cluster.balance.disk.percent=30",
]

with Cluster(*SETTINGS, count=5) as cluster:
    cluster.own_disk(4, 200)
    cluster.begin()
    cluster.create("orders", [[1, 4, 5]] * 8)
    cluster.command(1, "broker", "maintenance", 5, "on")
    if not CONTROL:
        cluster.stop(5)
    assert cluster.produce("orders", list(range(8)) * 20, 500_000, seconds=60, through=[1]) == 160
    for node in cluster.nodes.values():
        node.configure("coreline.cluster.balance=on")
        node.signal(signal.SIGHUP)

    def held():
        return len(list(cluster[4].data.glob("orders-?")))

    wait_for(lambda: held() < 8, 60)
    count, moves = held(), cluster.partitions("orders", 1)
finish(count < 8, f"broker 4 has {count} of its 8 replicas; in-sync replicas: {[isr for _, isr in moves]}")
