"""A paused follower must keep a replica that has moved away until the partition is in sync elsewhere (log.md).

Broker 4 follows with all records, is paused, and leaves the ISR after 150 other changes of the metadata. Its replica is moved
to broker 6. Brokers 5 and 6 are then lost, and broker 4 goes on. With --control it is killed and started instead of paused.
"""

from signal import SIGCONT, SIGSTOP

from harness.nodes import until, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "min.insync.replicas=1", count=6) as cluster:
    cluster.begin(90)
    cluster.create("other", [[1]])
    cluster.create("orders", [[5, 4]])
    assert cluster.produce("orders", [0] * 5, 300_000) == 5
    directory = cluster[4].data / "orders-0"
    until("broker 4 has the directory", directory.exists)
    cluster.kill(4) if CONTROL else cluster[4].signal(SIGSTOP)
    for n in range(150):  # A busy cluster: the broker will skip images.
        cluster.command(1, "topic", "alter", "other", "--config", f"retention.ms={10**9 + n}", timeout=5)
    until("broker 4 is out of sync", lambda: cluster.partitions("orders", 1) == [(5, [5])], 40)
    cluster.command(1, "reassignment", "start", "orders-0=5,6")
    until("the replica has moved", lambda: cluster.partitions("orders", 1) == [(5, [5, 6])])
    cluster.kill(5)
    cluster.kill(6)
    until("it is offline", lambda: [leader for leader, _ in cluster.partitions("orders", 1)] == [-1], 40)
    cluster.start(4) if CONTROL else cluster[4].signal(SIGCONT)
    wait_for(lambda: not directory.exists(), 20)
    finish(directory.exists(), f"the partition is {cluster.partitions('orders', 1)}, and broker 4 has its copy: {directory.exists()}")
