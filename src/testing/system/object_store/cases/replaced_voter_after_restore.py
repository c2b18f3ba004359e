"""In a restored cluster, a controller with a new disk must become a voter again, as cluster.md describes it.

Three nodes that were formatted with --initial-controllers are restored. Later node 3 loses its disk, and is formatted with
the same --initial-controllers as the first time, as a container with unchanged arguments is.

Expected: node 3 becomes ready, which shows that it is a voter.
With --control, the cluster is restarted instead of restored.
"""

# tests: rotating; long=1 root seaweedfs

import shutil
import subprocess
import time
from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish
from harness.cases.with_store import attach_store

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "coreline.backup.interval.ms=1000", initial_controllers=True) as cluster:
    attach_store(cluster)
    cluster.begin()
    cluster.create("orders", [[1, 2, 3]])
    time.sleep(4)
    cluster.kill(1, 2, 3)
    controllers = ",".join(f"{i}@{cluster.address(i, 1)}" for i in cluster.ids)
    for i in [] if CONTROL else cluster.ids:
        shutil.rmtree(cluster[i].data)
        run(BINARY, "restore", "--config", cluster[i].config, "--execute", "--force", "--controllers", controllers)
    cluster.spawn(1, 2, 3)
    assert wait_for(lambda: all(cluster.health(i, "ready") == 200 for i in cluster.ids), 30)
    cluster.kill(3)
    shutil.rmtree(cluster[3].data)
    cluster.format(3), cluster.spawn(3)
    is_ready = wait_for(lambda: cluster.health(3, "ready") == 200, 60)
    describe = [BINARY, "quorum", "describe", "--bootstrap-server", cluster.address(1)]
    print(subprocess.run(describe, capture_output=True, text=True).stdout)
finish(bool(is_ready), f"node 3 is {'ready' if is_ready else 'not ready after 60 s'}")
