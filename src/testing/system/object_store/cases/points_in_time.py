"""`restore --at` undoes bad records, DeleteRecords, retention and the deletion of topics, also from an export.

Expected: each restore has the records of its time, a restored cluster keeps the later backups of its predecessor, and a purge
removes a deleted topic from the store. With --control, no earlier backup is kept, so `--at` is refused.
"""

# tests: quick; long=3 root seaweedfs

import json
import shutil
import time

from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_store import cli, data, single, up

TIERED = {"remote_storage_enable": "true", "local_retention_ms": 200, "retention_ms": -1, "file_delete_delay_ms": 0}
TOPICS = {"plain": {}, "gone": {}, "tiered": TIERED, "expiring": TIERED, "tiered-gone": TIERED}
SETTINGS = ["coreline.backup.interval.ms=500", "coreline.backup.delete.delay.ms=0", *["coreline.backup.keep.ms=0"] * CONTROL]

with single(*SETTINGS) as cluster:
    config, copy = cluster[1].config, cluster.home / "copy"
    copy.mkdir()

    def backup(*words: str) -> dict[str, object]:
        return dict(json.loads(run(BINARY, "backup", *words, "--config", config, "--json")))

    def refused(expected: str, *words: str) -> bool:
        code, said = cli(*words, "--config", config)
        return bool(code != 0 and expected in said)

    def after_next_backup() -> str:
        """Returns the time of a backup that has begun after this call."""
        now_ms = time.time() * 1000

        def newest() -> int:
            return (json.loads(run(BINARY, "tier", "status", "--config", config, "--json"))["backup"] or {}).get("time_ms") or 0

        assert wait_for(lambda: newest() > now_ms, 60)
        return str(newest())

    def restore(*flags: str) -> dict[str, int]:
        """Returns the number of records in each topic of the restored cluster."""
        cluster.kill(1)
        shutil.rmtree(cluster[1].data)
        print(run(BINARY, "restore", "--config", config, "--execute", "--force", *flags))
        assert up(cluster)
        return {topic: cluster.readable(topic, 30) for topic in TOPICS if cluster.partitions(topic, 1)}

    cluster.configure("auto.create.topics.enable=false")
    cluster.begin()
    for topic, settings in TOPICS.items():
        cluster.create(topic, [[1]], **settings)
        assert cluster.produce(topic, [0] * 20, 100) == 20
    # Thinning may drop a backup, so those before it must have the same records.
    good = [after_next_backup() for _ in range(12)][-1]
    for topic in ("plain", "tiered"):
        assert cluster.produce(topic, [0] * 5, 100) == 5
        cluster.run("topic", "delete-records", topic, "--before", "22")
    cluster.run("topic", "alter", "expiring", "--config", "retention.ms=200", "--accept-loss")
    cluster.run("topic", "delete", "gone", "tiered-gone")
    assert wait_for(lambda: cluster.readable("expiring") == 0, 30)
    bad = [after_next_backup() for _ in range(8)][-1]
    if CONTROL:
        finish(refused("no kept backup is as old", "restore", "--at", good), "an earlier time is refused")

    assert backup("verify")["problems"] == [] and refused("no kept backup is as old", "restore", "--at", "2020-01-01")
    export = ["export", "--to", f"file://{copy}", "--at", good]
    planned = backup(*export, "--dry-run")
    assert not list(copy.iterdir()) and backup(*export) == planned
    next(copy.rglob("*.data")).unlink()
    assert backup(*export)["objects"] == 1, "a repeated export copies only what is missing"
    assert refused("Export to an empty bucket", "backup", "export", "--to", cluster.store_url)
    assert refused("still exists", "backup", "purge", "--topic", "plain")

    whole, damaged = dict.fromkeys(TOPICS, 20), {"plain": 3, "tiered": 3, "expiring": 0}
    found = [restore("--at", good)]
    for _ in range(4):
        after_next_backup()
    assert backup("verify")["problems"] == []
    found.append(restore("--at", bad))
    after_next_backup()

    objects = data(cluster)
    intact = objects[0].read_bytes()
    objects[0].write_bytes(bytes([intact[0] ^ 1]) + intact[1:])
    assert refused(objects[0].name, "backup", "verify")
    objects[0].write_bytes(intact)
    [topic_id] = json.loads(run(BINARY, "backup", "purge", "--config", config, "--topic", "tiered-gone", "--json"))["topic_ids"]
    assert wait_for(lambda: not list(cluster.store.glob(f"*/{topic_id}_0/*/*.data")), 60), "the purge has left objects"
    assert "topic tiered-gone" in run(BINARY, "restore", "--config", config, "--at", good) and backup("verify")["problems"] == []
    backup("purge", "--before", after_next_backup())
    assert refused("no kept backup is as old", "restore", "--at", good)
    assert wait_for(lambda: len(data(cluster)) < len(objects) - 1, 60), "deleted records are still held"

    cluster.configure(f"coreline.remote.storage.url=file://{copy}")
    assert backup("verify")["problems"] == []
    found.append(restore())
finish(found == [whole, damaged, whole], f"at the good time, at the bad time, and from the export: {found}")
