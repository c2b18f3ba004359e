"""A backup leaves no tiered object, so the objects of a quiet tiered partition do not grow with the number of backups.

A tiered partition gets a record of 2.5 kB before each backup, and is then restored with `restore --topic`. BACKUPS=1440 stands for a day.

Expected: there is no tiered object yet, and the restore reads merged chunks. With --control, the topic is not tiered.
"""

# tests: rotating; long=18 root seaweedfs BACKUPS=1440

import os

from harness.cases.counted_store import CountedStore
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_backups import read, write

VALUES = [f"{number:02500}" for number in range(int(os.environ.get("BACKUPS", "70")))]
# At most 32 chunks in fresh packs, 1 for every 32 backups of the last 720, and a few older ones.
READS_MAX = 35 + min(len(VALUES), 720) // 32

with Cluster(*ONE, "coreline.backup.interval.ms=60000", "remote.log.manager.task.interval.ms=500", count=1) as cluster:
    store = CountedStore(cluster)
    cluster.begin()
    cluster.create("orders", [[1]], remote_storage_enable=str(not CONTROL).lower(), local_retention_ms=3600000, retention_ms=-1)
    for value in VALUES:
        write(cluster, "orders", [value])
        cluster.command(1, "backup", "create")
    objects = sum(key.endswith(".data") for key in store.objects)
    made, seconds = store.during(lambda: cluster.run("restore", "--config", cluster[1].config, "--topic", "orders", "--as", "copy", "--execute"))
    reads = sum(each.method == "GET" and each.is_of_records for each in made)
    assert read(cluster, "copy") == VALUES
finish(objects == 0 and reads <= READS_MAX, f"{len(VALUES)} backups leave {objects} tiered objects, and their restore makes {reads} reads in {seconds:.1f} s")
