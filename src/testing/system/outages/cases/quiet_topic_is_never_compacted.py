"""max.compaction.lag.ms must hold for a partition that gets no further record.

People set it so that deleted personal data is gone by a deadline. The reference says of it that the active segment is rolled
in time. A record and its tombstone are written to a topic with a lag of 2 s, and nothing follows.

Expected: it is gone after 40 s.
With --control, another key is written after 3 s.
"""

# tests: quick
import time
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish, wait_for

SETTINGS = [*ONE, "log.cleaner.backoff.ms=500", "log.retention.check.interval.ms=1000"]


def is_gone():
    consumer = Consumer(cluster.client(group_id="unused", enable_auto_commit=False, enable_partition_eof=True))
    consumer.assign([TopicPartition("customers", 0, -2)])
    first = consumer.poll(10)
    consumer.close()
    return first is not None and first.value() != b"address"


with Cluster(*SETTINGS, count=1) as cluster:
    cluster.begin()
    cluster.create("customers", [[1]], cleanup_policy="compact", max_compaction_lag_ms=2000)
    producer = Producer(cluster.client())
    producer.produce("customers", b"address", b"customer-1")
    producer.produce("customers", None, b"customer-1")
    assert producer.flush(15) == 0
    if CONTROL:
        time.sleep(3)
        producer.produce("customers", b"other", b"customer-2")
        assert producer.flush(15) == 0
    gone = wait_for(is_gone, 40)
finish(gone, "the deleted value is gone" if gone else "the deleted value can be read 40 s after a deadline of 2 s")
