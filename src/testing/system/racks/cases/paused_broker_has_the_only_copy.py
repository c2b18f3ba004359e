"""A broker that was only paused must not delete a replica that has moved away, if an unclean election has given up its records.

Broker 4 acknowledges 5 records alone, and is paused. Broker 2 is elected without them, the replica of broker 4 is moved, and
broker 4 goes on.

Expected: its directory has all 10 records, until the topic is deleted. With --control no record is given up, and it is freed.
"""

from signal import SIGCONT, SIGSTOP

from harness.nodes import BINARY, run, until, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.cores=2", "coreline.journal.preallocate=off", "min.insync.replicas=1", count=4) as cluster:
    cluster.begin(90)
    cluster.create("orders", [[4, 2]], unclean_leader_election_enable="true")
    # Large records bypass the journal, and so create the directory. The small ones that follow are only in the journal.
    assert cluster.produce("orders", [0] * 5, 300_000) == 5
    directory = cluster[4].data / "orders-0"
    until("broker 4 has the directory", directory.exists)
    if not CONTROL:
        cluster.stop(2)
    assert cluster.produce("orders", [0] * 5, 100, through=(4,)) == 5
    cluster[4].signal(SIGSTOP)
    if not CONTROL:
        cluster[2].start()
    until("node 2 leads", lambda: [leader for leader, _ in cluster.partitions("orders", 1)] == [2])
    cluster.command(1, "reassignment", "start", "orders-0=2,3")
    until("the replica has moved", lambda: cluster.partitions("orders", 1) == [(2, [2, 3])])
    cluster[4].signal(SIGCONT)
    assert wait_for(lambda: not directory.exists() or "keeping the directory" in cluster[4].output(), 60)
    kept = run(BINARY, "log", "dump", *directory.glob("*.log")).count("baseOffset") if directory.exists() else 0
    readable = cluster.readable("orders", 5)
    cluster.command(1, "topic", "delete", "orders")
    is_freed = wait_for(lambda: not directory.exists(), 30)
    finish(
        bool(is_freed) and kept == (10 if readable < 10 else 0),
        f"{readable} of 10 records can be read, {kept} are kept, and the deletion of the topic frees them: {bool(is_freed)}",
    )
