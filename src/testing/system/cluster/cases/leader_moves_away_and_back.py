"""A deleted key must not return on a new replica if the leader moves away and back during the copy. --control: the leader stays."""

import os
import shutil
import time

from confluent_kafka import Consumer, ElectionType, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster(
    "coreline.cores=1",
    "coreline.journal.preallocate=off",
    "coreline.stall.threshold.ms=10000",
    "log.cleaner.backoff.ms=500",
    "replica.fetch.max.bytes=65536",
    "min.insync.replicas=1",
) as c:
    c[2].configure("log.cleaner.backoff.ms=3600000")  # stands for a cleaner that has not come to this partition
    c.begin()
    c.create(
        "t",
        [[1, 2, 3]],
        cleanup_policy="compact",
        segment_ms=1000,
        delete_retention_ms=1000,
        min_cleanable_dirty_ratio=0,
        min_insync_replicas=1,
        leader_replication_throttled_replicas="*",
        follower_replication_throttled_replicas="*",
    )
    p = Producer(c.client(batch_num_messages=1))

    def w(k, v):
        p.produce("t", key=k, value=v, partition=0)
        assert p.flush(30) == 0

    def closed():
        k = Consumer(c.client(group_id="u", enable_auto_commit=False, enable_partition_eof=True))
        k.assign([TopicPartition("t", 0, -2)])
        f = []
        while (r := k.poll(20)) is not None and not r.error():
            if r.key() == b"closed":
                f.append(r.value())
        assert r is not None
        k.close()
        return f

    for n in range(12):
        w(b"a%d" % n, os.urandom(50000))
    w(b"closed", b"old value")
    for n in range(100):
        w(b"b%d" % n, os.urandom(50000))
    w(b"closed", None)
    assert wait_for(lambda: w(b"tick", b"x") or not closed(), 60)
    a = AdminClient(c.client(1, 2))

    def rate(v):
        for i in "12":
            r = ConfigResource(
                "broker", i, incremental_configs=[ConfigEntry("leader.replication.throttled.rate", str(v), incremental_operation=AlterConfigOpType.SET)]
            )
            list(a.incremental_alter_configs([r], request_timeout=10).values())[0].result()

    rate(100000)
    c.stop(3)
    shutil.rmtree(c[3].data)
    c.format(3)
    c.spawn(3)
    assert wait_for(lambda: (c[3].data / "t-0/cleaner-offset-checkpoint").exists(), 60)
    if not CONTROL:
        c.command(1, "broker", "maintenance", 1, "on", "--no-wait")
        assert wait_for(lambda: c.partitions("t", 2)[0][0] == 2, 20)
        time.sleep(10)
        print(c.partitions("t", 2))
        c.command(1, "broker", "maintenance", 1, "off", "--no-wait")

        def back():
            a.elect_leaders(ElectionType.PREFERRED, [TopicPartition("t", 0)]).result()
            return c.partitions("t", 2)[0][0] == 1

        assert wait_for(back, 20)
        print(c.partitions("t", 2))
    rate(10**9)
    assert wait_for(lambda: c.partitions("t", 1) == [(1, [1, 2, 3])], 60)
    c.command(3, "broker", "maintenance", 2, "on", "--no-wait")
    c.stop(1)
    assert wait_for(lambda: c.partitions("t", 3)[0][0] == 3, 20)
    f = closed()
    c.kill(2, 3)
    for i in 1, 3:
        print(attempt(BINARY, "log", "verify", c[i].data).stdout[-300:])
    finish(b"old value" not in f or f[-1] is None, f"records of the deleted key on broker 3: {f}")
