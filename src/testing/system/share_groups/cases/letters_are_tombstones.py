"""Dead letters without a copy of the record must survive in a compacted topic. --control: with copies."""

# tests: rotating; rotating jvm --java

import time

from confluent_kafka import AcknowledgeType, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from harness.nodes import wait_for
from system.share_groups.share_clients import ShareConsumer
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_store import status


def group_config(cluster, name, **settings):
    admin = AdminClient(cluster.client())
    entries = [ConfigEntry(key.replace("_", "."), value, incremental_operation=AlterConfigOpType.SET) for key, value in settings.items()]
    for done in admin.incremental_alter_configs([ConfigResource("group", name, incremental_configs=entries)]).values():
        done.result()


with Cluster(*ONE, "log.cleaner.backoff.ms=500", count=1) as c:
    c.begin(), c.create("jobs", [[1]])
    c.create(
        "dlq.jobs",
        [[1]],
        errors_deadletterqueue_group_enable="true",
        cleanup_policy="compact",
        delete_retention_ms=1000,
        segment_ms=1000,
        min_cleanable_dirty_ratio=0.01,
        max_compaction_lag_ms=1000,
    )
    group_config(
        c,
        "workers",
        share_auto_offset_reset="earliest",
        errors_deadletterqueue_topic_name="dlq.jobs",
        errors_deadletterqueue_copy_record_enable=str(CONTROL).lower(),
    )
    c.produce("jobs", [0] * 20, 10)
    w, n = ShareConsumer(c.client(group_id="workers", share_acknowledgement_mode="explicit")), 0
    w.subscribe(["jobs"])
    end = time.time() + 20
    while n < 20 and time.time() < end:
        for r in w.poll(0.5):
            w.acknowledge(r, AcknowledgeType.REJECT)
            n += 1
    w.commit_sync(), w.close()
    wait_for(lambda: c.metric(1, "coreline_share_records_total") and True, 1)
    time.sleep(0.3)
    first = c.readable("dlq.jobs", 5)
    p = Producer(c.client())
    for i in range(12):
        p.produce("dlq.jobs", b"x", key=b"filler")
        p.flush()
        time.sleep(1.2)
    k = Consumer(c.client(group_id="x", enable_partition_eof=True))
    k.assign([TopicPartition("dlq.jobs", 0, -2)])
    left = 0
    while (r := k.poll(3)) is not None and not r.error():
        left += r.key() != b"filler"
    k.close()
    st = status(c)[0]
finish(left == 20, f"{n} rejected, {first} letters at first, {left} after compaction; status exits {st}")
