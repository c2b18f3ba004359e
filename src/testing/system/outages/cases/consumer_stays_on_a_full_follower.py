"""A follower that has stopped replicating must send its consumers back to the leader.

A consumer with client.rack reads from broker 3, whose disk fills up. The broker leaves the ISR, and producers go on.

Expected: the consumer gets the records within 40 s.
With --control, the disk has enough space.
"""

# tests: rotating root mkfs
import time
from confluent_kafka import Consumer, TopicPartition
from harness.cases.three_nodes import CONTROL, Cluster, finish

SETTINGS = [
    "coreline.cores=1",
    "coreline.journal.bytes=16777216",
    "coreline.stall.threshold.ms=3000",
    "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
]

with Cluster(*SETTINGS) as cluster:
    for node, rack in zip(cluster.ids, "abc"):
        cluster[node].configure(f"broker.rack={rack}")
    cluster.own_disk(3, 1000 if CONTROL else 90)
    cluster.begin()
    cluster.create("orders", [[1, 2, 3]])
    assert cluster.produce("orders", [0], 100) == 1
    consumer = Consumer(cluster.client(group_id="unused", enable_auto_commit=False, client_rack="c", topic_metadata_refresh_interval_ms=300000))
    consumer.assign([TopicPartition("orders", 0, 0)])
    assert consumer.consume(1, 20)
    assert cluster.produce("orders", [0] * 100, 900000, seconds=50) == 100
    count, end = 0, time.time() + 40
    while count < 100 and time.time() < end:
        count += sum(not record.error() for record in consumer.consume(100, 1))
    consumer.close()
finish(count >= 100, f"the consumer has got {count} of 100 acknowledged records")
