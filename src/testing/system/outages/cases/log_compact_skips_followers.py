"""`coreline log compact` must compact a topic of a cluster.

An operator erases customers with tombstones, and runs the command of "Compact a topic on demand".

Expected: one command succeeds, and no in-sync replica has the values afterwards.
With --control, the topic has one replica, on the broker that gets the command.
"""

# tests: rotating
import subprocess
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.cases.three_nodes import BINARY, CONTROL, Cluster, attempt, finish, wait_for


def compact(node):
    words = [BINARY, "log", "compact", "customers", "--bootstrap-server", cluster.address(node)]
    return subprocess.run(words, capture_output=True, text=True, timeout=60)


def erased_values():
    consumer = Consumer(cluster.client(group_id="unused", enable_auto_commit=False, enable_partition_eof=True))
    consumer.assign([TopicPartition("customers", partition, -2) for partition in range(3)])
    count = ends = 0
    while ends < 3:
        record = consumer.poll(20)
        assert record is not None, "the topic cannot be read"
        ends, count = ends + bool(record.error()), count + (record.value() == b"personal data")
    consumer.close()
    return count


with Cluster("coreline.cores=1", "coreline.journal.bytes=16777216", "coreline.stall.threshold.ms=3000") as cluster:
    cluster.begin()
    cluster.create("customers", [[1]] * 3 if CONTROL else [[1, 2, 3], [2, 3, 1], [3, 1, 2]], cleanup_policy="compact")
    producer = Producer(cluster.client(enable_idempotence=True))
    for value in b"personal data", None:
        for key in range(300):
            producer.produce("customers", value, str(key), partition=key % 3)
        assert producer.flush(20) == 0
    code, before = compact(1).returncode, erased_values()
    assert not [path for path in cluster.home.glob("node*/customers-*/*.log") if b"personal data" in path.read_bytes()]
    cluster.stop(1)
    topic_id = next(cluster.home.glob("node*/customers-0/partition.metadata")).read_text().split()[-1]
    refused = cluster[2].data / "journal" / "refused" / f"{topic_id}-0.1-stray"
    refused.parent.mkdir()
    refused.touch()
    without = compact(2)
    assert refused.name in without.stdout + without.stderr, "the journal records of an earlier replica are named"
    assert "unknown file type" not in attempt(BINARY, "log", "dump", refused).stderr
    assert without.returncode == 1 and "broker 1 was not reached" in without.stdout, without
    cluster.start(1)
    assert wait_for(lambda: cluster.health(1, "ready") == 200, 30)
    after = erased_values()
finish(not (code or before or after), f"the command exits with {code}; {before} erased values can be read after it, and {after} after a restart")
