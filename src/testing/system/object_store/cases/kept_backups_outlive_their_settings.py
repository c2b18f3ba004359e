"""A node is restarted with coreline.backup.keep.ms=0, and then without coreline.backup.interval.ms.

Expected: an earlier backup keeps its deleted tiered records, `coreline status` tells how to free the space, and that works. With
--control, the first restart changes no setting.
"""

# tests: rotating; long=1 root seaweedfs

import time

from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import BACKUPS, TIERED, after_backups, delete_before, point_in_time, write
from harness.cases.with_store import cli, data, single, status, up

with single(*BACKUPS) as cluster:
    cluster.begin()
    for topic in ("emptied", "deleted"):
        cluster.create(topic, [[1]], **TIERED)
        write(cluster, topic, ["a"] * 20)
    good = point_in_time(cluster)
    delete_before(cluster, "emptied", 20)
    cluster.run("topic", "delete", "deleted")
    after_backups(cluster, 2)

    codes = []
    for change in ({} if CONTROL else {"coreline.backup.keep.ms": "0"}, {"coreline.backup.interval.ms": None}):
        cluster.kill(1)
        cluster.configure(change)
        assert up(cluster)
        # These are 10 rounds of cleanup.
        time.sleep(5)
        codes.append(cli("backup", "verify", "--config", cluster[1].config, "--at", good)[0])
    is_told = "backup purge" in status(cluster)[1]
    run(BINARY, "backup", "purge", "--config", cluster[1].config, "--all")
    is_freed = bool(wait_for(lambda: not data(cluster) and status(cluster)[0] == 0, 30))
finish(codes == [0, 0] and is_told and is_freed, f"verify exits with {codes}; told: {is_told}; freed: {is_freed}")
