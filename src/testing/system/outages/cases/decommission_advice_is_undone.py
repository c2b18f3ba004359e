"""The advice of a refused decommission must work.

A cluster with the 4 replicas of "Two sites" in racks.md shrinks to 3 brokers. The refusal says to lower the replication factor
of __consumer_offsets with `coreline topic alter`, but the controller would add the replicas again.

Expected: the broker is decommissioned, or a command names the setting that prevents it.
With --control, offsets.topic.replication.factor is 3.
"""

# tests: rotating
from harness.cases.three_nodes import BINARY, CONTROL, Cluster, attempt, finish

SETTING = "offsets.topic.replication.factor"

with Cluster("coreline.cores=1", "coreline.journal.bytes=16777216", f"{SETTING}={3 if CONTROL else 4}", count=4) as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 2, 3]])
    cluster.group_of(1)
    done = attempt(BINARY, "broker", "decommission", 4, "--bootstrap-server", cluster.address(1))
finish(done.returncode == 0 or f"{SETTING}=3" in done.stderr, f"the decommission exits with {done.returncode}: {done.stderr}")
