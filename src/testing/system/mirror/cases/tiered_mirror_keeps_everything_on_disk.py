"""`mirror create --tiered` must not need local disks for the whole history.

The source has a tiered topic that keeps a year in total, and a second on disk. Another topic is not tiered there, and its records are
a day old. With --control, this cluster has a default log.local.retention.ms.
"""

import time

from confluent_kafka import Producer
from system.mirror.move_steps import must
from harness.nodes import until, wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair("remote.log.manager.task.interval.ms=500", "log.retention.check.interval.ms=1000")
TOPICS = {"history": 0, "plain": 86_400}


def megabytes(topic):
    try:
        return sum(file.stat().st_size for file in (new[1].data / f"{topic}-0").glob("*.log")) / 1e6
    except FileNotFoundError:
        return megabytes(topic)


with old, new:
    for cluster in old, new:
        (cluster.home / "store").mkdir(), cluster.configure(f"coreline.remote.storage.url=file://{cluster.home}/store")
    new.configure(*["log.local.retention.ms=1000"] * CONTROL)
    old.begin(90), new.begin(90)
    year = {"retention_ms": 31_536_000_000, "segment_bytes": 1 << 20, "file_delete_delay_ms": 0}
    old.create("history", [[1]], remote_storage_enable="true", local_retention_ms=1000, **year), old.create("plain", [[1]], **year)
    producer = Producer(old.client())
    for topic, age in TOPICS.items():
        for _ in range(25):
            producer.produce(topic, bytes(400_000), timestamp=int(time.time() - age) * 1000), producer.flush(60)
    must(new, "create", "m", "--from", old.address(1), "--tiered")
    until("the topics are copied", lambda: all(topic["state"] == "mirroring" for topic in new.command(1, "mirror", "describe", "m")["topics"]), 90)
    is_free = wait_for(lambda: all(megabytes(topic) < 2 for topic in TOPICS), 60)
    sizes, counts = [megabytes(topic) for topic in TOPICS], [new.readable(topic) for topic in TOPICS]
finish(bool(is_free) and counts == [25, 25], f"of 10 MB each, the disk has {sizes} MB; {counts} of 25 records can be read")
