"""Maintenance must be refused where it would stop the quorum, also if the missing voter is only a controller.

Node 3 is the small third controller of "Two sites" in racks.md, and is down. `coreline status` knows that.

Expected: the command is refused.
With --control, node 3 is a broker, too.
"""

# tests: rotating
from harness.cases.three_nodes import BINARY, CONTROL, Cluster, attempt, finish, wait_for


def maintenance(state):
    return attempt(BINARY, "broker", "maintenance", 1, state, "--bootstrap-server", cluster.address(1))


def is_refused():
    done = maintenance("on")
    maintenance("off")
    return done.returncode != 0 and "cannot enter maintenance" in done.stderr


with Cluster("coreline.cores=1", "coreline.journal.bytes=16777216") as cluster:
    if not CONTROL:
        listener = f"CONTROLLER://{cluster.address(3, 1)}"
        cluster[3].configure("process.roles=controller", f"listeners={listener}", f"advertised.listeners={listener}")
    cluster.format(*cluster.ids)
    cluster.spawn(*cluster.ids)
    assert wait_for(lambda: maintenance("on").returncode == 0 and maintenance("off").returncode == 0, 60)
    cluster.kill(3)
    refused = wait_for(is_refused, 60)
finish(refused, f"with 1 of 3 voters down, maintenance of a second one is {'refused' if refused else 'allowed'}")
