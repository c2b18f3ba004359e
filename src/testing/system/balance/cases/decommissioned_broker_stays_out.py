"""A decommissioned broker that its supervisor restarts must stay out until an operator lets it join.

Broker 4 is decommissioned and restarted. Broker 5 is decommissioned before its first startup. With --control, both are
recommissioned before they start.
"""

from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

SETTINGS = ["coreline.cores=1", "coreline.journal.preallocate=off", "coreline.stall.threshold.ms=10000"]


def active() -> list[int]:
    return [broker["id"] for broker in cluster.command(1, "broker", "list")["brokers"] if broker["state"] == "active"]


def recommission() -> None:
    for i in (4, 5):
        cluster.command(1, "broker", "recommission", i)


with Cluster(*SETTINGS, count=4) as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 2, 4]])
    assert "only after `coreline broker recommission 4`" in cluster.command(1, "broker", "decommission", 4, timeout=60)["summary"]
    assert attempt(BINARY, "broker", "decommission", 5, "--bootstrap-server", cluster.address(1)).returncode == 1
    assert cluster.command(1, "broker", "decommission", 5, "--allow-unknown", "--dry-run")["status"] == "dry-run"
    assert cluster.command(1, "broker", "decommission", 5, "--allow-unknown")["status"] == "complete"
    cluster.kill(4)
    if CONTROL:
        recommission()
    cluster.spawn(4)
    cluster.join(5, *SETTINGS)
    stay_out = CONTROL or wait_for(lambda: all(f"broker {i} was decommissioned" in cluster[i].output() for i in (4, 5)), 30) and active() == [1, 2, 3]
    recommission()
    have_joined = wait_for(lambda: active() == [1, 2, 3, 4, 5], 30)
finish(stay_out and have_joined, f"the brokers stay out: {stay_out}; they join when they may: {have_joined}")
