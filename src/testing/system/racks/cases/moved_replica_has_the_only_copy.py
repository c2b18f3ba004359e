"""A broker must not free the directory of a replica that has moved away while the partition lacks its records.

Broker 4 is down with 10 records. Broker 5, the last in-sync replica, returns from an older copy of its disk with 5 of them, which no
election records. The replica of broker 4 is moved, and broker 4 returns.

Expected: it keeps its directory, and says why. With --control, broker 5 returns with all records, and the directory is freed.
"""

import shutil

from harness.nodes import run, until, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "min.insync.replicas=1", count=5) as cluster:
    cluster.begin(90)
    cluster.create("orders", [[5, 4]])
    assert cluster.produce("orders", [0] * 5, 100) == 5
    older = cluster.home / "older"
    cluster.stop(5)
    run("cp", "-a", "--sparse=always", cluster[5].data, older)
    cluster.start(5)
    until("both replicas are in sync", lambda: [isr for _, isr in cluster.partitions("orders", 1)] == [[4, 5]])
    assert cluster.produce("orders", [0] * 5, 100) == 5
    cluster.stop(4)
    until("broker 5 is alone", lambda: cluster.partitions("orders", 1) == [(5, [5])])
    cluster.stop(5)
    if not CONTROL:
        shutil.rmtree(cluster[5].data)
        older.rename(cluster[5].data)
    cluster.start(5)
    cluster.command(1, "reassignment", "start", "orders-0=5,1")
    until("the replica has moved", lambda: cluster.partitions("orders", 1) == [(5, [1, 5])])
    cluster.start(4)
    directory = cluster[4].data / "orders-0"
    assert wait_for(lambda: not directory.exists() or "leader lacks some of its records" in cluster[4].output(), 60)
    is_kept, readable = directory.exists(), cluster.readable("orders", 5)
finish(is_kept == (readable < 10), f"{readable} of 10 records can be read, and the directory is kept: {is_kept}")
