"""An unclean election must choose the replica with the records, and not the empty disk of a replaced broker.

Broker 1 is shut down, and leaves the ISR. Brokers 2 and 3 then lose their disks. The operator recovers the quorum on node 1,
formats and starts the others, and holds the unclean election that `coreline status` advises.

Expected: all acknowledged records can be read. With --control, the election is held before the replacements start.
"""

# tests: quick

import shutil
from confluent_kafka import Consumer, TopicPartition
from harness.nodes import BINARY, run, until
from harness.cases.three_nodes import CONTROL, Cluster, finish


def replace_brokers():
    cluster.format(2, 3)
    cluster.start(2, 3)


def elect():
    run("kafka-leader-election", "--bootstrap-server", cluster.address(1), "--election-type", "unclean", "--all-topic-partitions")


with Cluster("coreline.cores=1", "coreline.journal.preallocate=off") as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 2, 3], [2, 3, 1], [3, 1, 2]], min_insync_replicas=2)
    assert cluster.produce("orders", [0, 1, 2] * 10, 100) == 30
    cluster.stop(1)
    cluster.kill(2, 3)
    for lost in (2, 3):
        shutil.rmtree(cluster[lost].data)
    run(BINARY, "quorum", "recover", cluster[1].data, "--yes")
    cluster.start(1)
    for step in (elect, replace_brokers) if CONTROL else (replace_brokers, elect):
        step()
    until("all replicas are in sync", lambda: [isr for _, isr in cluster.partitions("orders", 1)] == [[1, 2, 3]] * 3)
    consumer = Consumer(cluster.client(group_id="unused"))
    ends = [consumer.get_watermark_offsets(TopicPartition("orders", p), timeout=20)[1] for p in range(3)]
    consumer.close()
finish(ends == [10] * 3, f"{sum(ends)} of 30 acknowledged records remain; by partition: {ends}")
