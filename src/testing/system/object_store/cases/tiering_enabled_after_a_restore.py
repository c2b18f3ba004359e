"""Two topics become tiered: one loses its records, and one gets bad ones. A restore undoes that, and they become tiered again.

Expected: the restored records stay, and neither undone nor deleted ones come back. With --control, the mistakes are made without
tiered storage.
"""

# tests: rotating; long=1 root seaweedfs

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import BACKUPS, after_backups, alter, delete_before, point_in_time, read, restore, write
from harness.cases.with_store import single

TOPICS, GOOD, NEW = ("emptied", "spoiled"), ["a", "b", "c"], ["d", "e", "f", "g", "h"]

with single(*BACKUPS) as cluster:
    cluster.begin()
    for topic in TOPICS:
        cluster.create(topic, [[1]], retention_ms=-1)
        write(cluster, topic, GOOD)
    good = point_in_time(cluster)
    if not CONTROL:
        for topic in TOPICS:
            alter(cluster, topic, "remote.storage.enable=true")
    write(cluster, "spoiled", ["bad"] * 3)
    after_backups(cluster, 2)
    delete_before(cluster, "emptied", 3)

    restore(cluster, "--at", good)
    write(cluster, "spoiled", NEW)
    delete_before(cluster, "spoiled", 6)
    for topic in TOPICS:
        alter(cluster, topic, "remote.storage.enable=true")
    after_backups(cluster, 4)
    found = [read(cluster, topic) for topic in TOPICS]
finish(found == [GOOD, NEW[3:]], f"the topics have {found}")
