"""Backups go on while a topic is uploaded to tiered storage for the first time.

A topic of 20 MB, which is backed up already, becomes tiered. The quota lets that upload take days.

Expected: `coreline backup create` completes meanwhile, and `coreline status` shows that backup. It restores both topics.
With --control, the topic stays as it is.
"""

# tests: quick

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import alter, read, restore, write
from harness.cases.with_store import cli, data, single, status, up
from harness.nodes import until

with single() as cluster:
    cluster.begin()
    code, said = cli("backup", "create", "--bootstrap-server", cluster.address(1))
    assert code == 1 and "coreline.backup.interval.ms" in said and cluster.command(1, "status")["backup"] is None, said
    cluster.create("large", [[1]], segment_bytes=1 << 20)
    cluster.create("payments", [[1]])
    assert cluster.produce("large", [0] * 40, 500_000) == 40
    # Not before the records are there: a backup of only the first ones would be merged later, which uses up the quota.
    cluster.run("setting", "set", "coreline.backup.interval.ms=1h")
    cluster.command(1, "backup", "create")
    cluster.kill(1)
    cluster.configure("remote.log.manager.copy.max.bytes.per.second=100")
    assert up(cluster)
    if not CONTROL:
        alter(cluster, "large", "remote.storage.enable=true")
        until("the upload has used up the quota", lambda: len(data(cluster)) >= 2)
    write(cluster, "payments", ["paid"])
    taken = cluster.command(1, "backup", "create", timeout=60)
    shown = cluster.command(1, "status")["backup"]
    assert shown["name"] == taken["name"] and shown["age_ms"] >= 0 and "the last one is" in status(cluster)[1], shown
    restore(cluster)
    found = cluster.readable("large", 60), read(cluster, "payments")
finish(found == (40, ["paid"]), f"the backup that was taken during the upload has {found}")
