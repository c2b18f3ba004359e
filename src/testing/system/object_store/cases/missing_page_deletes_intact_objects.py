"""If a copy of the bucket lacks one .page object, `restore --accept-loss` must not lead to the deletion of the objects that it listed."""

# tests: long=3 alone; long=5 alone root seaweedfs
# It rolls 20 segments a second, which needs an idle disk: on a busy one, uploads stop.

import shutil
import time

from confluent_kafka import Producer
from harness.cases.three_nodes import finish
from harness.cases.with_store import cli, data, single, up

with single("coreline.backup.interval.ms=1000", "remote.log.manager.task.interval.ms=100", "coreline.backup.delete.delay.ms=0") as c:
    c.begin()
    c.create("t", [[1]], remote_storage_enable="true", local_retention_ms=1, segment_ms=1, retention_ms=-1, file_delete_delay_ms=1000)
    p, sent, end = Producer(c.client(acks="all", linger_ms=0)), 0, time.time() + 400
    while not list(c.store.rglob("*.page")):
        assert time.time() < end, f"the manifest has no page after {sent} records"
        p.produce("t", b"x" * 100, partition=0)
        p.flush(10)
        sent += 1
        time.sleep(0.05)
    time.sleep(4)
    c.stop(1)
    before = len(data(c))
    print(sent, before)
    next(c.store.rglob("*.page")).unlink()
    shutil.rmtree(c[1].data)
    print(cli("restore", "--config", c[1].config, "--execute", "--force", "--accept-loss")[1])
    up(c)
    time.sleep(8)
    after = len(data(c))
finish(after >= before, f"{after} of {before} intact objects are left")
