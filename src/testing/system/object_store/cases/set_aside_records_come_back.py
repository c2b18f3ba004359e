"""Tiered records that a restore sets aside can be listed, read and put back, and a topic that it does not know is kept.

A node takes one backup with 100 records. Without backups, it then uploads 50 more, and a second topic. Its disk is lost, and it
is restored.

Expected: the 50 records are listed, and come back through `coreline produce`. The second topic stays in the store until
`coreline tier discard` gives it up, and `coreline backup purge` the kept backups, for which a node without backups holds everything.
"""

# tests: rotating; long=1 root seaweedfs

import json
import shutil
import subprocess
import time
from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import ONE, Cluster, finish
from harness.cases.with_store import attach_store

with Cluster(*ONE, "remote.log.manager.task.interval.ms=500", "coreline.backup.interval.ms=1000", count=1) as cluster:
    store, file = attach_store(cluster), cluster[1].config
    tier = lambda *words: json.loads(run(BINARY, "tier", words[0], "--config", file, *words[1:], "--json"))
    ends = lambda: {each["topic"]: each["tiered_end_offset"] for each in tier("status")["partitions"] if each["state"] == "tiered"}

    def start():
        cluster.spawn(1)
        assert wait_for(lambda: cluster.health(1, "ready") == 200, 30)

    cluster.begin()
    cluster.create("history", [[1]], remote_storage_enable="true", local_retention_ms=1000, retention_ms=-1)
    assert cluster.produce("history", [0] * 100, 100) == 100
    written_ms = time.time() * 1000
    assert wait_for(lambda: ((tier("status")["backup"] or {}).get("time_ms") or 0) > written_ms, 30)
    cluster.kill(1)
    cluster[1].configure({"coreline.backup.interval.ms": None})
    start()
    cluster.create("later", [[1]], remote_storage_enable="true", local_retention_ms=1000, retention_ms=-1)
    assert cluster.produce("history", [0] * 50, 100) + cluster.produce("later", [0] * 5, 100) == 55
    assert wait_for(lambda: ends() == {"history": 150, "later": 5}, 30)
    cluster.kill(1)
    shutil.rmtree(cluster[1].data)
    run(BINARY, "restore", "--config", file, "--execute", "--force")
    start()
    listed = sum(each["last_offset"] + 1 - each["first_offset"] for each in tier("set-aside")["set_aside"])
    print(run(BINARY, "tier", "set-aside", "--config", file))
    records = run(BINARY, "tier", "set-aside", "--config", file, "--topic", "history", "--records")
    subprocess.run([BINARY, "produce", "history", "--format", "json", "--bootstrap-server", cluster.address(1)], input=records, text=True, check=True)
    count = cluster.readable("history")
    time.sleep(3)
    is_kept = "later" in ends()
    [topic_id] = [each["topic_id"] for each in tier("status")["partitions"] if each["topic"] == "later"]
    tier("discard", "--topic-id", topic_id)
    run(BINARY, "backup", "purge", "--config", file, "--all")
    is_discarded = wait_for(lambda: not list(store.glob(f"*/{topic_id}_0/*/*.data")), 20)
finish(
    (listed, count) == (50, 150) and is_kept and is_discarded,
    f"{listed} of 50 records are listed, and {count} of 150 can be read; the later topic is kept: {is_kept}, discarded: {bool(is_discarded)}",
)
