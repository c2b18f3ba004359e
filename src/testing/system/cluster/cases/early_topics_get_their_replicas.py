"""A topic that is created before the third broker has ever registered gets its third replica when that broker arrives."""

# tests: rotating

from harness.cases.three_nodes import Cluster, finish
from harness.nodes import until

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", count=2) as cluster:
    cluster.configure({"default.replication.factor": None, "min.insync.replicas": None})
    cluster.begin()
    assert cluster.produce("orders", [0] * 100, 100) == 100
    cluster.run("topic", "create", "two", "--replication-factor", 2)
    code, status = cluster.status(1)
    assert code == 0 and "2 voters tolerate no failure" in status, status
    cluster.join(3, "coreline.cores=1", "coreline.journal.preallocate=off")
    until("the topic has 3 in-sync replicas", lambda: [isr for _, isr in cluster.partitions("orders", 1)] == [[1, 2, 3]], 60)
    chosen = until("the other topic is described", lambda: cluster.partitions("two", 1))[0][1]
finish(chosen == [1, 2], f"a topic with an explicit factor of 2 is on {chosen}")
