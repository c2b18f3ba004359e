"""A redrive that is killed and run again must deliver each record once, also from the object store and beyond any limit of unfinished records.

A worker rejects 25,000 jobs of a tiered topic, and 4 of a compacted one, of which compaction then removes one.

Expected: the 25,003 records come once more, and the compacted one is named. With --control, the command is not killed.
"""

# tests: rotating; rotating jvm --java

import json
import subprocess
import time

from confluent_kafka import AcknowledgeType, Producer

from harness.nodes import BINARY, run, until
from system.share_groups.share_clients import ShareConsumer
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

JOBS = 25_000


def work(kind: AcknowledgeType, count: int) -> list[tuple[str, int]]:
    """Acknowledges at least this number of records, unless they take too long."""
    taken: list[tuple[str, int]] = []
    end = time.monotonic() + 90
    while len(taken) < count and time.monotonic() < end:
        for record in worker.poll(0.3):
            worker.acknowledge(record, kind)
            taken.append((record.topic(), record.offset()))
    worker.commit_sync()
    return taken


def gone() -> list[str]:
    letters = json.loads(cluster.run("group", "redrive", "workers", "--topic", "keyed", "--dry-run", "--json"))["letters"]
    return [f"{letter['offset']}: {letter['reason']}" for letter in letters if letter["result"] == "gone"]


def is_compacted() -> bool:
    producer.produce("keyed", "newer", key="1")
    work(AcknowledgeType.ACCEPT, 1)
    return bool(gone())


def is_tiered() -> bool:
    local = run("kafka-get-offsets", "--bootstrap-server", cluster.servers, "--topic", "jobs", "--time", "earliest-local")
    return int(local.split(":")[-1]) == JOBS


intervals = (f"{name}.ms=300" for name in ("log.cleaner.backoff", "remote.log.manager.task.interval", "log.retention.check.interval"))
with Cluster(*ONE, *intervals, count=1) as cluster:
    (bucket := cluster.home / "bucket").mkdir()
    cluster.configure(f"coreline.remote.storage.url=file://{bucket}")
    cluster.begin()
    cluster.create("dlq.jobs", [[1], [1]], errors_deadletterqueue_group_enable="true")
    cluster.create("jobs", [[1]], remote_storage_enable="true", local_retention_ms=500)
    cluster.create("keyed", [[1]], cleanup_policy="compact", segment_ms=500, min_cleanable_dirty_ratio=0.01, max_compaction_lag_ms=500)
    settings = "share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name=dlq.jobs"
    run("kafka-configs", "--bootstrap-server", cluster.servers, "--alter", "--entity-type", "groups", "--entity-name", "workers", "--add-config", settings)
    producer = Producer(cluster.client(compression_type="zstd", linger_ms=50, batch_num_messages=500))
    for number in range(JOBS):
        producer.produce("jobs", str(number))
    for number in range(4):
        producer.produce("keyed", "job", key=str(number))
    assert producer.flush(60) == 0
    worker = ShareConsumer(cluster.client(group_id="workers", share_acknowledgement_mode="explicit"))
    worker.subscribe(["jobs", "keyed"])
    rejected = set(work(AcknowledgeType.REJECT, JOBS + 4))
    until("the jobs are only in the object store", is_tiered)
    until("a job is compacted", is_compacted, pause=1)
    command = [BINARY, "group", "redrive", "workers", "--bootstrap-server", cluster.servers]
    redrive = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    again = work(AcknowledgeType.ACCEPT, 5000)
    if not CONTROL:
        redrive.kill()
        redrive.wait()
        redrive = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    again += work(AcknowledgeType.ACCEPT, JOBS + 3 - len(again))
    code, named, last = redrive.wait(), gone(), cluster.run("group", "redrive", "workers").splitlines()[-1]
    worker.close()
is_once = len(again) == JOBS + 3 and set(again) == rejected - {("keyed", 1)} and last.startswith("redrove 0 ")
finish(is_once and code == 0 and named == ["1: compaction has removed the record"], f"{len(again)} records came again; gone: {named}; then {last}")
