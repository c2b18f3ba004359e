"""A copy of a live bucket can be restored, its plan lists what is lost, and consumers skip what --accept-loss gave up.

The copy gets its head later than its other objects, so it lacks the index that the head names. One chunk and two tiered
objects are then deleted from it.

Expected: the plan names both topics as lost, and consumers reach the end of both with all other records.
With --control, nothing is deleted.
"""

# tests: quick; long=1 root seaweedfs

import json
import shutil
import time
from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_backups import write
from harness.cases.with_store import attach_store

with Cluster(*ONE, "remote.log.manager.task.interval.ms=500", "coreline.backup.interval.ms=500", count=1) as cluster:
    store, file = attach_store(cluster), cluster[1].config
    copy = store.with_name("copy")
    cluster.begin()
    cluster.create("orders", [[1]])
    cluster.create("history", [[1]], remote_storage_enable="true", local_retention_ms=100, retention_ms=-1)

    def tiered_ends():
        return [each["tiered_end_offset"] for each in json.loads(run(BINARY, "tier", "status", "--config", file, "--json"))["partitions"]]

    def wait_for_backup():
        now_ms = time.time() * 1000
        assert wait_for(lambda: ((json.loads(run(BINARY, "tier", "status", "--config", file, "--json"))["backup"] or {}).get("time_ms") or 0) > now_ms, 60)

    for count in range(1, 5):
        write(cluster, "orders", ["order"])
        assert cluster.produce("history", [0], 100) == 1
        assert wait_for(lambda count=count: tiered_ends() == [count], 60)
        wait_for_backup()
    shutil.copytree(store, copy, ignore=shutil.ignore_patterns(".*"))
    wait_for_backup()
    cluster.kill(1)
    shutil.copy(store / "backup/head", copy / "backup/head")
    shutil.rmtree(store), shutil.rmtree(cluster[1].data), copy.rename(store)
    # Indexes have ffff in their names.
    chunks = sorted(path for path in store.glob("backup/*/*") if "-ffff" not in path.name and b"order" in path.read_bytes())
    for path in [] if CONTROL else [chunks[1], *sorted(store.rglob("*.data"))[1::2]]:
        path.unlink()
    plan = run(BINARY, "restore", "--config", file, "--execute", "--force", "--accept-loss")
    print(plan)
    assert "LOST: all that is newer than backup" in plan
    cluster.spawn(1)
    assert wait_for(lambda: cluster.health(1, "ready") == 200, 30)
    assert cluster.produce("orders", [0], 100) + cluster.produce("history", [0], 100) == 2
    found = [cluster.readable("orders"), cluster.readable("history"), plan.count("LOST: orders-0"), plan.count("LOST: history-0")]
finish(found == ([5, 5, 0, 0] if CONTROL else [4, 3, 1, 2]), f"readable and lost, of orders and history: {found}")
