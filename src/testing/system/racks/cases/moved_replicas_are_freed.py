"""The directory of a replica that moved away while its broker was down must be freed, unless it has the only copy of records.

Node 4 is killed with a replica of two topics, and both move to other brokers. It was the only in-sync replica of one, which
therefore has an unclean election. With --control it is not, and both directories must be freed.
"""

# tests: quick

import json
from harness.nodes import BINARY, run, until, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "min.insync.replicas=1", count=4) as cluster:
    cluster.begin(90)
    cluster.create("clean", [[4, 1]])
    cluster.create("unclean", [[4, 2]], unclean_leader_election_enable="true")
    assert cluster.produce("clean", [0] * 5, 300_000) == 5 and cluster.produce("unclean", [0] * 5, 100) == 5
    if not CONTROL:
        cluster.stop(2)
        assert cluster.produce("unclean", [0] * 5, 100, through=(4,)) == 5
    cluster.kill(4)
    if not CONTROL:
        cluster.start(2)
    until("node 2 leads", lambda: [leader for leader, _ in cluster.partitions("unclean", 1)] == [2])
    cluster.command(1, "reassignment", "start", "clean-0=1,3", "unclean-0=2,3")
    until("both have moved", lambda: cluster.partitions("clean", 1) + cluster.partitions("unclean", 1) == [(1, [1, 3]), (2, [2, 3])])
    cluster.start(4)

    def strays() -> set[tuple[str, str | None]]:
        return {(one["topic"], one["kept_because"]) for one in json.loads(run(BINARY, "log", "stray", "list", cluster[4].data, "--json"))}

    expected = set() if CONTROL else {("unclean", "unclean_election")}
    wait_for(lambda: strays() == expected, 30)
    cluster.stop(4)
    said = run(BINARY, "log", "stray", "list", cluster[4].data)
    finish(strays() == expected and "adopt" not in said, said.strip().replace("\n", " "))
