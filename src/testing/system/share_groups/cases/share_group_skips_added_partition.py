"""A share group that already works on a topic must get every record of a partition that is added to it.

`share.auto.offset.reset=latest`, the default, says where a group begins in a topic that is new to it. A partition that is added
later has no old records to skip. Kafka 4.4 begins it at offset 0, and differences.md lists no difference.

A worker runs all the time. The topic grows from 1 partition to 2, and a producer writes 100 jobs to each. Then the worker stops,
the topic grows to 3, and 100 more jobs go to each partition before a worker starts again.

Expected: all 500 jobs are delivered. With --control, the topic has 3 partitions from the start.
"""

# tests: rotating; rotating jvm --java

import collections
import time
from confluent_kafka.admin import AdminClient, NewPartitions
from system.share_groups.share_clients import ShareConsumer
from harness.cases.three_nodes import CONTROL, Cluster, finish


def work(consumer, wanted, seconds):
    end = time.time() + seconds
    while time.time() < end and not wanted():
        for record in consumer.poll(0.3):
            (jobs if len(record.value()) == 100 else probes)[record.partition()].add(record.offset())


def worker():
    consumer = ShareConsumer(cluster.client(group_id="workers"))
    consumer.subscribe(["jobs"])
    return consumer


def grow_and_write(count):
    if not CONTROL:
        admin.create_partitions([NewPartitions("jobs", count)])["jobs"].result()
    assert cluster.produce("jobs", list(range(count)) * 100, 100) == count * 100


jobs, probes = collections.defaultdict(set), collections.defaultdict(set)
delivered = lambda: sum(map(len, jobs.values()))
with Cluster("coreline.journal.preallocate=off", "default.replication.factor=1", "min.insync.replicas=1", count=1) as cluster:
    cluster.begin()
    admin, at_first = AdminClient(cluster.client()), 3 if CONTROL else 1
    cluster.create("jobs", [[1]] * at_first)
    consumer = worker()
    for _ in range(40):
        if len(probes) < at_first:
            cluster.produce("jobs", range(at_first), 1)
            work(consumer, lambda: len(probes) == at_first, 1)
    assert len(probes) == at_first, "the group did not begin"
    grow_and_write(2)
    work(consumer, lambda: delivered() == 200, 25)
    print(f"with a running worker: {delivered()} of 200 jobs")
    consumer.close()
    grow_and_write(3)
    consumer = worker()
    work(consumer, lambda: delivered() == 500, 25)
    consumer.close()
    print("jobs by partition:", [len(jobs[partition]) for partition in range(3)], "of [200, 200, 100]")
finish(delivered() == 500, f"{delivered()} of 500 jobs were delivered")
