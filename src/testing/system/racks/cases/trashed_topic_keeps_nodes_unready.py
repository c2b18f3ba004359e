"""A topic in the trash must not keep brokers from being ready after min.insync.racks was raised.

Raising the default is refused because of a topic in one rack. The operator deletes that topic, and raises the default.
With --control the trash is off.
"""

from harness.nodes import BINARY, attempt, until, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", *([] if CONTROL else ["coreline.topic.trash.ms=86400000"])) as cluster:
    for i, rack in zip(cluster.ids, "aab"):
        cluster[i].configure(f"broker.rack={rack}")
    cluster.begin(90)
    coreline = lambda *words: attempt(BINARY, *words, "--bootstrap-server", cluster.address(1))
    cluster.create("scratch", [[1, 2]])
    assert coreline("setting", "set", "min.insync.racks=2").returncode != 0
    cluster.command(1, "topic", "delete", "scratch")
    assert coreline("setting", "set", "min.insync.racks=2").returncode == 0
    # A broker that knows this topic also knows the setting.
    cluster.create("later", [[1, 2, 3]])
    until("all are in sync", lambda: all(cluster.partitions("later", i) == [(1, [1, 2, 3])] for i in cluster.ids))
    ready = lambda: [cluster.health(i, "ready") for i in cluster.ids]
    wait_for(lambda: ready() == [200] * 3, 20)
    status = coreline("status")
    finish(ready() == [200] * 3, f"/health/ready returns {ready()}, and coreline status exits with {status.returncode}")
