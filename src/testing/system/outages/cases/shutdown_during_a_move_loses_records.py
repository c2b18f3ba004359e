"""A graceful shutdown of a cluster must not lose records because a replica was being moved.

A topic with 3 in-sync replicas allows unclean elections. While a reassignment copies it to broker 1, the operator shuts all
nodes down gracefully, and starts them again. No producer runs, and no disk or process fails.

Expected: all records can be read. A replica that was never in sync is not elected automatically.
With --control, there is no reassignment.
"""

# tests: rotating
import subprocess
from harness.cases.three_nodes import BINARY, CONTROL, Cluster, finish, run, wait_for

with Cluster("coreline.cores=1", "coreline.journal.bytes=16777216", count=4) as cluster:
    cluster.begin()
    server = f"--bootstrap-server=127.0.0.1:{cluster.port(1)}"
    cluster.create("orders", [[2, 3, 4]], unclean_leader_election_enable="true")
    assert cluster.produce("orders", [0] * 300, 100000) == 300
    assert wait_for(lambda: cluster.partitions("orders", 1)[0][1] == [2, 3, 4], 30)
    # The producer is not idempotent, so it repeats records if a slow disk moves the leader.
    written = cluster.readable("orders")
    assert written >= 300, written
    if not CONTROL:
        run(BINARY, "reassignment", "start", "orders-0=2,3,1", "--throttle", "200KiB", server)
        assert wait_for(lambda: list(cluster[1].data.glob("orders-0/*.log")), 60)
    for node in 4, 3, 2, 1:
        cluster.stop(node)
    cluster.start(*cluster.ids)
    assert wait_for(lambda: all(cluster.health(node, "ready") == 200 for node in cluster.ids), 40)
    count = cluster.readable("orders")
    status = subprocess.run([BINARY, "status", server], capture_output=True).returncode
finish(count >= written, f"{count} of {written} acknowledged records can be read; status exits with {status}")
