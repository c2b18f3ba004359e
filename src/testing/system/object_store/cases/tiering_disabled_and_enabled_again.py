"""Tiered storage is disabled for a topic by mistake, and enabled again at once.

Expected: the earlier backup stays whole, for the restore of the topic and of the cluster. With --control, it is not enabled again.
"""

# tests: rotating; long=1 root seaweedfs

from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import BACKUPS, TIERED, after_backups, alter, point_in_time, read, restore, write
from harness.cases.with_store import single

VALUES = [str(number) for number in range(20)]

with single(*BACKUPS) as cluster:
    config = cluster[1].config
    cluster.begin()
    cluster.create("orders", [[1]], **TIERED)
    write(cluster, "orders", VALUES)
    good = point_in_time(cluster)
    # Until the roll, which writes this snapshot, the records may be only in the journal, and there is no segment either.
    assert wait_for((cluster[1].data / f"orders-0/{len(VALUES):020}.snapshot").exists, 60)
    assert wait_for(lambda: all(int(segment.stem) >= len(VALUES) for segment in cluster[1].data.glob("orders-0/*.log")), 60)
    alter(cluster, "orders", "remote.storage.enable=false", "remote.log.delete.on.disable=true")
    if not CONTROL:
        alter(cluster, "orders", "remote.storage.enable=true")
    write(cluster, "orders", ["later"])
    after_backups(cluster, 8)
    assert (values := read(cluster, "orders")) == ["later"], values

    run(BINARY, "backup", "verify", "--config", config)
    into = ["--topic", "orders", "--as", "copy", "--bootstrap-server", cluster.address(1)]
    run(BINARY, "restore", "--config", config, *into, "--at", good, "--execute")
    found = [read(cluster, "copy")]
    restore(cluster, "--at", good)
    after_backups(cluster, 2)
    found.append(read(cluster, "orders"))
    run(BINARY, "backup", "verify", "--config", config)
finish(found == [VALUES, VALUES], f"the copy and the restored topic have {[len(one) for one in found]} of 20 records")
