"""Deleted records do not come back when tiering is enabled after `tier take-over`.

A restored cluster tiers a topic, and gives the store back. The old cluster deletes half of that topic, and then tiers it.

Expected: only the other half can be read. With --control, the restored cluster does not tier the topic.
"""

# tests: rotating; long=1 root seaweedfs

import re
import shutil

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import BACKUPS, after_backups, alter, delete_before, read, write
from harness.cases.with_store import cli, data, single, up
from harness.nodes import BINARY, run, until

VALUES, TIERED = [str(number) for number in range(100)], ["remote.storage.enable=true", "local.retention.ms=200"]

with single(*BACKUPS) as cluster:
    config = cluster[1].config
    cluster.begin()
    cluster.create("orders", [[1]])
    write(cluster, "orders", VALUES)
    after_backups(cluster)
    cluster.kill(1)
    old = cluster[1].data.rename(cluster.home / "old")
    incarnation = re.search(r"--incarnation ([\w-]+)", cli("restore", "--config", config, "--execute", "--force")[1])[1]
    assert up(cluster)
    if not CONTROL:
        alter(cluster, "orders", *TIERED)
        until("the restored cluster has uploaded the topic", lambda: data(cluster))
    after_backups(cluster)
    cluster.kill(1)
    shutil.rmtree(cluster[1].data)
    old.rename(cluster[1].data)
    until("the store is given back", lambda: cli("tier", "take-over", "--config", config, "--incarnation", incarnation)[0] == 0)
    assert up(cluster)
    delete_before(cluster, "orders", 50)
    alter(cluster, "orders", *TIERED)
    after_backups(cluster, 2)
    found = read(cluster, "orders")
    run(BINARY, "tier", "verify", "--config", config)
finish(found == VALUES[50:], f"{len(found)} records can be read, and 50 were not deleted")
