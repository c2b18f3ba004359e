"""The outage of a site as racks.md describes it: brokers 1 and 2 are in rack a, and 3 is in the preferred rack b.

Expected: `coreline status` predicts the loss; writes stop without b, also for a topic with its own min.insync.racks;
`coreline rack lower` lets them go on; `restore` is refused until b is back; the leaders return to b; and a broker that
restarts without its rack is named, and stops a rolling restart.
"""

# tests: quick

import json
import subprocess
from typing import Any

from harness.nodes import BINARY, attempt, until
from harness.cases.three_nodes import Cluster, finish

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "coreline.leader.racks=b,nowhere") as cluster:

    def coreline(*words: str) -> subprocess.CompletedProcess[str]:
        return attempt(BINARY, *words, "--bootstrap-server", cluster.address(1))

    def expect(is_right: bool, what: object) -> None:
        if not is_right:
            finish(False, str(what))

    def racks() -> Any:
        return json.loads(coreline("status", "--json").stdout)["racks"]

    def under_min_isr() -> int:
        words = ["kafka-topics", "--bootstrap-server", cluster.address(1), "--describe", "--topic", "orders", "--under-min-isr-partitions"]
        return subprocess.check_output(words, executable=BINARY, text=True, timeout=60).count("Partition: ")

    def wait_for_partitions(leaders: set[int], in_sync: list[int]) -> None:
        def is_reached() -> bool:
            found = cluster.partitions("orders", 1)
            return len(found) == 3 and all(leader in leaders and isr == in_sync for leader, isr in found)

        until(f"leaders among {leaders} with {in_sync} in sync", is_reached, 90)

    for node, rack in enumerate("aab", 1):
        cluster[node].configure({"broker.rack": rack})
    cluster.begin(90)
    cluster.create("orders", [[1, 2, 3], [2, 3, 1], [3, 1, 2]], min_insync_racks=2)
    wait_for_partitions({3}, [1, 2, 3])
    until("a healthy cluster", lambda: coreline("status").returncode == 0)
    losses = [(rack["rack"], rack["quorum_survives"], rack["lose_writes"]["count"], rack["lose_records"]["count"]) for rack in racks()["if_lost"]]
    expect(losses == [("a", False, 3, 0), ("b", True, 3, 0)], losses)
    detail = coreline("status", "--rack", "b").stdout
    expect("orders: 0, 1, 2" in detail and "preferred rack nowhere" in detail, detail)
    expect("the racks are a, b" in coreline("status", "--rack", "x").stderr, "an unknown rack is not refused")

    cluster.kill(3)
    wait_for_partitions({1, 2}, [1, 2])
    expect(coreline("rack", "lower", "--dry-run").returncode == 0, "the dry run fails")
    expect(cluster.produce("orders", [0], 100, 3, through=(1, 2)) == 0, "a write is acknowledged in one rack")
    expect(under_min_isr() == 3, "kafka-topics does not count racks")
    expect(coreline("rack", "lower").returncode == 0, "min.insync.racks cannot be lowered")
    until("kafka-topics knows of the lowering", lambda: under_min_isr() == 0)
    expect(cluster.produce("orders", [0, 1, 2], 100, through=(1, 2)) == 3, "writes are refused after lowering")
    expect(racks()["lowered_to"] == 1 and cluster.metric(1, "coreline_min_insync_racks_cap") == 1, "the lowering does not show")
    expect("3 partitions would refuse writes" in coreline("rack", "restore").stderr, "an early restore is not refused")

    cluster.start(3, seconds=90)
    wait_for_partitions({3}, [1, 2, 3])
    until("the restore", lambda: coreline("rack", "restore").returncode == 0)
    expect(racks()["lowered_to"] is None and cluster.readable("orders") == 1, "not restored, or a record is lost")

    cluster.stop(3)
    cluster[3].configure({"broker.rack": None})
    cluster.start(3, seconds=90)
    wait_for_partitions({1, 2, 3}, [1, 2, 3])
    expect(cluster.health(1, "ready") == 503, "a rolling restart goes on although writes are refused")
    status = until("the broker is named", lambda: done if "it has no broker.rack" in (done := coreline("status")).stdout else None)
    finish(status.returncode == 1 and "fewer racks than min.insync.racks" in status.stdout, "the outage went as the manual says")
