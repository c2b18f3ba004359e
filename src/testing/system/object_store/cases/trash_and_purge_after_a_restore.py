"""A restore to a time at which a topic was in the trash, and before a secret was written to 2 tiered topics.

Expected: the topic can be undeleted although its time in the trash has passed since, and `backup purge` with the command that it
prints removes the secret from the store. With --control, that command is not run, so the records that are set aside stay.
"""

# tests: rotating; long=3 root seaweedfs

import json
import shutil
import time

from confluent_kafka import Producer
from harness.nodes import BINARY, attempt, run, wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_store import data, single, up

TIERED = {"remote_storage_enable": "true", "local_retention_ms": 200, "retention_ms": -1, "file_delete_delay_ms": 0}
SECRET = b"a value that must be erased"

with single("coreline.backup.interval.ms=500", "coreline.backup.delete.delay.ms=0") as cluster:
    config = cluster[1].config

    def after_next_backup() -> str:
        """Returns the time of a backup that has begun after this call."""
        now_ms = time.time() * 1000

        def newest() -> int:
            return (json.loads(run(BINARY, "tier", "status", "--config", config, "--json"))["backup"] or {}).get("time_ms") or 0

        assert wait_for(lambda: newest() > now_ms, 60)
        return str(newest())

    def copies() -> int:
        count = 0
        for path in data(cluster):
            try:
                count += SECRET in path.read_bytes()
            except FileNotFoundError:
                continue
        return count

    cluster.configure("auto.create.topics.enable=false")
    cluster.begin()
    cluster.create("old", [[1]], **TIERED)
    cluster.create("trashed", [[1]], coreline_topic_trash_ms=40000)
    assert all(cluster.produce(topic, [0] * 20, 50) == 20 for topic in ("old", "trashed"))
    cluster.run("topic", "delete", "trashed")
    # Thinning may drop a backup, so those before it must have the same contents.
    good = [after_next_backup() for _ in range(6)][-1]
    cluster.create("new", [[1]], **TIERED)
    producer = Producer(cluster.client())
    for topic in ("old", "new"):
        producer.produce(topic, SECRET)
    assert producer.flush(30) == 0
    assert wait_for(lambda: "trashed" not in cluster.run("topic", "trash"), 60)
    after_next_backup()

    cluster.kill(1)
    shutil.rmtree(cluster[1].data)
    run(BINARY, "restore", "--config", config, "--execute", "--force", "--at", good)
    assert up(cluster)
    for _ in range(4):
        after_next_backup()
    cluster.run("topic", "undelete", "trashed")
    assert cluster.readable("trashed", 8) == 20 and copies() == 2

    run(BINARY, "backup", "purge", "--config", config, "--topic", "new")
    assert wait_for(lambda: copies() == 1, 60), "the topic that the cluster does not know has stayed"
    purge = attempt(BINARY, "backup", "purge", "--config", config, "--before", after_next_backup(), "--json")
    [left] = json.loads(purge.stdout)["remaining"]
    assert purge.returncode == 1 and left["topic"] == "old" and left["set_aside"]
    if not CONTROL:
        run(BINARY, *left["command"].replace("server.properties", str(config)).split()[1:])
    is_erased = bool(wait_for(lambda: copies() == 0, 5 if CONTROL else 60))
    assert cluster.readable("old", 8) == 20
    run(BINARY, "backup", "verify", "--config", config)
finish(is_erased != CONTROL, f"the records that were set aside are erased: {is_erased}")
