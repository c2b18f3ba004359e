"""A manifest that is rebuilt after a rehearsed restore must have the records of production. --control: no rehearsal."""

# tests: rotating; long=1 root seaweedfs

import re
import shutil
import time

from confluent_kafka import Consumer, Producer, TopicPartition

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_store import cli, single, up

with single("coreline.backup.interval.ms=700") as c:
    c.begin()
    P = c[1].config
    c.create("t", [[1]], remote_storage_enable="true", local_retention_ms=500, retention_ms=-1)

    def put(v):
        p = Producer(c.client())
        [p.produce("t", v, partition=0) for _ in range(10)]
        p.flush(10)
        time.sleep(2)

    def read():
        k = Consumer(c.client(group_id="x", enable_auto_commit=False, enable_partition_eof=True))
        k.assign([TopicPartition("t", 0, -2)])
        r = []
        while (m := k.poll(8)) is not None and not m.error():
            r.append(m.value().decode())
        return "".join(r)

    put("a")
    c.stop(1)

    def nobackup(off):
        P.write_text(re.sub("#?coreline.backup.int", "#" * off + "coreline.backup.int", P.read_text()))

    nobackup(True)
    up(c)
    put("b")
    time.sleep(1)
    c.stop(1)
    nobackup(False)  # b is tiered, and newer than the backup
    if not CONTROL:
        shutil.move(c[1].data, c.home / "prod")
        out = cli("restore", "--config", P, "--execute", "--force")[1]
        up(c)
        put("X")
        c.stop(1)
        shutil.rmtree(c[1].data)
        shutil.move(c.home / "prod", c[1].data)
        cli("tier", "take-over", "--config", P, "--incarnation", re.search(r"--incarnation ([^`]+)", out)[1])
    up(c)
    put("c")
    time.sleep(1)
    before = read()
    c.kill(1)
    shutil.rmtree(c[1].data)
    next(c.store.rglob("manifest")).unlink()
    print(cli("restore", "--config", P, "--execute", "--force", "--accept-loss")[0])
    up(c)
    time.sleep(3)
    after = read()
finish(before == after, f"production had {before}, the restored cluster serves {after}")
