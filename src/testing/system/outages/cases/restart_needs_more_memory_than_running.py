"""A node that runs within its memory must also start within it.

The node has the memory plan of a container with 256 MiB. Four times, it takes records for 100 partitions and starts again: after a kill,
and the last time after a clean shutdown.
Expected: no start takes more than 256 MiB, and all records are there. With --control, the journals have 16 MiB.
"""

# tests: long=3
from harness.cases.three_nodes import BINARY, CONTROL, Cluster, finish, run, wait_for

PLAN = [f"queued.max.request.bytes={24 << 20}", f"coreline.cache.bytes={6 << 20}", f"coreline.unflushed.bytes={16 << 20}"]
PLAN += [f"coreline.journal.bytes={16 << 20}"] * CONTROL


def peak():
    return node[1].process_status("VmHWM") >> 10


with Cluster("default.replication.factor=1", "min.insync.replicas=1", *PLAN, count=1) as node:
    node.begin()
    node.create("orders", [[1]] * 100)
    running, starts = None, []
    for mebibytes in 450, 700, 1000, 300:
        run(BINARY, "bench", "produce", "--topic", "orders", "--bytes", mebibytes << 20, "--bootstrap-server", node.address(1), seconds=100)
        running, before = running or peak(), node.readable("orders")
        node.stop(1) if len(starts) == 3 else node.kill(1)
        node.start(1)
        assert wait_for(lambda: node.health(1, "ready") == 200, 60) and node.readable("orders") == before > 0
        starts.append(peak())
finish(max(starts) < 256, f"the node ran in {running} MiB, and its starts took {starts} MiB")
