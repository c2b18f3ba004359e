"""A node that gains disks must not serve its existing partitions as empty.

A node has run with one directory. It gets two disks and the layout of disks.md: the new disks in log.dirs, and the old
directory, whose metadata cannot be moved, as metadata.log.dir. Both disks are formatted with `storage add-disk`.

Expected: the records are served, or the node refuses to start or to serve these partitions.
With --control, the old directory stays in log.dirs.
"""

from confluent_kafka import Producer
from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish


with Cluster(*ONE, count=1) as cluster:
    cluster.begin()
    cluster.create("orders", [[1]])
    assert cluster.produce("orders", [0] * 200, 100) == 200
    cluster.stop(1)
    old, new, file = cluster[1].data, [cluster.home / "nvme0", cluster.home / "nvme1"], cluster[1].config
    log_dirs = ",".join(map(str, new + [old] * CONTROL))
    cluster[1].configure({"log.dirs": log_dirs, "metadata.log.dir": old})
    for disk in new:
        run(BINARY, "storage", "add-disk", "--config", file, disk)
    cluster.spawn(1)
    wait_for(lambda: cluster[1].exit_code() is not None or cluster.health(1, "serving") == 200, 30)
    if cluster[1].exit_code() is not None:
        finish(not CONTROL, "the node refuses to start")
    count, offsets = cluster.readable("orders"), []
    producer = Producer(cluster.client(message_timeout_ms=10000))
    producer.produce("orders", b"new", on_delivery=lambda error, record: offsets.append(None if error else record.offset()))
    producer.flush(15)
finish(
    offsets == [200] and count == 200 or offsets == [None] and not CONTROL,
    f"{count} of 200 acknowledged records can be read, and a new record gets offset {offsets[0]}",
)
