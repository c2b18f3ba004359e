"""A restore must not erase tiered records from the store unless its plan says so.

Topic `new` is created after the last backup, and its records are uploaded. restore.md says that such records are set aside.
Topic `archive` has records that are 30 days old, and is kept by log.retention.ms=-1 in a file that is lost with the disk.

Expected: for each topic, its objects are still in the store a while after the restore, or the plan has a line that
begins with "LOST", "Warning" or "Not restored" and names it.
With --control, both topics are in the backup, and the new file has the old retention.
"""

# tests: rotating; long=1 root seaweedfs

import json
import re
import shutil
import time
from confluent_kafka import Producer
from harness.nodes import BINARY, attempt, run, wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_store import attach_store

with Cluster(*ONE, "remote.log.manager.task.interval.ms=500", "coreline.backup.interval.ms=3600000", "log.retention.ms=-1", count=1) as cluster:
    store, file = attach_store(cluster), cluster[1].config
    cluster.begin()

    def fill(topic, days):
        cluster.create(topic, [[1]], remote_storage_enable="true", local_retention_ms=1000, file_delete_delay_ms=500)
        producer = Producer(cluster.client())
        for _ in range(100):
            producer.produce(topic, b"x" * 100, timestamp=int(time.time() - days * 86400) * 1000)
        assert producer.flush(20) == 0
        time.sleep(4)

    def start():  # a node takes a backup when it starts
        cluster.spawn(1)
        assert wait_for(lambda: cluster.health(1, "ready") == 200, 30)
        time.sleep(5)

    fill("archive", 30)
    cluster.kill(1), start()
    fill("new", 0)
    if CONTROL:
        cluster.kill(1), start()
    cluster.kill(1)
    shutil.rmtree(cluster[1].data)
    ids = {row["topic"]: row["topic_id"] for row in json.loads(run(BINARY, "tier", "status", "--config", file, "--json"))["partitions"]}
    has_objects = lambda topic: any(store.glob(f"*/{ids[topic]}_0/*/*.data"))
    assert has_objects("archive") and has_objects("new")
    if not CONTROL:
        cluster[1].configure({"log.retention.ms": None})
    done = attempt(BINARY, "restore", "--config", file, "--execute", "--force")
    if done.returncode == 0:
        start(), time.sleep(5)
    is_named = lambda topic: re.search(rf"^(LOST|Warning|Not restored).*\b{topic}\b", done.stdout, re.M)
    erased = [topic for topic in ids if not has_objects(topic) and not is_named(topic)]
finish(not erased, f"erased from the store without a word in the plan: {erased}")
