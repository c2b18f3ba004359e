"""A node that starts with an empty disk and the old cluster id must not destroy the backup and the tiered records.

A node with backups has a plain and a tiered topic, and loses its disk. Before anybody runs `coreline restore`, it is formatted
with the same id and started, as the image, compose.yaml and the Helm chart do by themselves. An application creates its
topics again. Then the operator stops the node, empties the disk, and restores.

Expected: all 400 records come back. The empty node may also refuse to start.
With --control, the empty node is never started.
"""

# tests: rotating; long=1 root seaweedfs

import shutil
import time
from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_store import attach_store

with Cluster(*ONE, "remote.log.manager.task.interval.ms=500", "coreline.backup.interval.ms=1000", count=1) as cluster:
    store, file = attach_store(cluster), cluster[1].config
    size = lambda: sum(path.stat().st_size for path in store.rglob("*") if path.is_file())
    cluster.begin()
    cluster.create("orders", [[1]])
    cluster.create("history", [[1]], remote_storage_enable="true", local_retention_ms=1000, retention_ms=-1)
    assert cluster.produce("orders", [0] * 200, 1000) + cluster.produce("history", [0] * 200, 1000) == 400
    time.sleep(5)
    cluster.kill(1)
    shutil.rmtree(cluster[1].data)
    print("bytes in the store after the disk is lost:", size())
    if not CONTROL:
        cluster.format(1)
        cluster.spawn(1)
        if wait_for(lambda: cluster.health(1, "ready") == 200, 15):
            for name in "orders", "history", "payments", "invoices":
                cluster.create(name, [[1]])
                cluster.produce(name, [0], 10)
            time.sleep(6)
        cluster[1].end()
        shutil.rmtree(cluster[1].data)
        print("bytes in the store after the empty node has run:", size())
    done = attempt(BINARY, "restore", "--config", file, "--execute", "--force")
    print(done.stdout, done.stderr[-200:])
    cluster.spawn(1)
    wait_for(lambda: cluster.health(1, "ready") == 200, 30)
    counts = [cluster.readable(topic) for topic in ("orders", "history")]
finish(counts == [200, 200], f"{counts[0]} of 200 plain and {counts[1]} of 200 tiered records are restored")
