"""Two tiered topics get a second partition with a secret, and a restore undoes that. One of them gets the partition again.

Expected: the secret is not served, `coreline status` reports the other partition, and the commands that `backup purge` prints erase
both copies. With --control, they are not run, so the copies stay.
"""

# tests: rotating; long=1 root seaweedfs

import json

from harness.nodes import BINARY, attempt, run, wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import BACKUPS, TIERED, after_backups, copies, point_in_time, read, restore, write
from harness.cases.with_store import single, status

TOPICS, SECRET = ("once", "twice"), "a value that must be erased"

with single(*BACKUPS) as cluster:
    config = cluster[1].config
    cluster.begin()
    for topic in TOPICS:
        cluster.create(topic, [[1]], **TIERED)
        write(cluster, topic, ["a"])
    good = point_in_time(cluster)
    for topic in TOPICS:
        cluster.run("topic", "alter", topic, "--partitions", "2")
        write(cluster, topic, [SECRET], 1)
    after_backups(cluster, 2)

    restore(cluster, "--at", good)
    cluster.run("topic", "alter", "twice", "--partitions", "2")
    write(cluster, "twice", ["b"], 1)
    after_backups(cluster, 2)
    assert read(cluster, "twice", 1) == ["b"] and copies(cluster, SECRET) == 2
    assert wait_for(lambda: "tier discard" in status(cluster)[1], 30), "the partition is not reported"
    left = json.loads(attempt(BINARY, "backup", "purge", "--config", config, "--before", after_backups(cluster), "--json").stdout)["remaining"]
    assert {one["topic"]: one["set_aside"] for one in left} == {"once": False, "twice": True}, left
    for one in [] if CONTROL else left:
        run(BINARY, *one["command"].replace("server.properties", str(config)).split()[1:])
    is_erased = bool(wait_for(lambda: copies(cluster, SECRET) == 0, 5 if CONTROL else 60))
    assert [read(cluster, "once"), read(cluster, "twice", 1)] == [["a"], ["b"]]
finish(is_erased != CONTROL, f"the records of the added partitions are erased: {is_erased}")
