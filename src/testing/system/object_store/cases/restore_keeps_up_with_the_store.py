"""A restore of a large topic is limited by the store, and not by the time of each request.

1 GiB in 4 partitions is backed up to SeaweedFS, at 20 ms a request. The store's bandwidth is that of curl, which downloads the same
objects 16 at a time, and discards them. Then the topic is restored beside the original, and the node after the loss of its disk.

Expected: all records come back. The speeds are printed, and the manual quotes them.
"""

# tests: long=5 root alone seaweedfs

import os
import shutil
from statistics import median

from confluent_kafka import Consumer, Producer, TopicPartition
from harness.cases.counted_store import CountedStore
from harness.cases.three_nodes import Cluster, finish
from harness.nodes import BINARY, run, until
from harness.stores.stores import KEY, PREFIX, SECRET

PARTITIONS, RECORDS, VALUE, RUNS = 4, 16384, os.urandom(65536), 3
SINGLE = ["default.replication.factor=1", "min.insync.replicas=1", "coreline.journal.preallocate=off"]

with Cluster(*SINGLE, "coreline.backup.interval.ms=3600000", count=1) as cluster:
    store, node = CountedStore(cluster), cluster[1]
    cluster.begin()
    cluster.create("events", [[1]] * PARTITIONS)
    producer = Producer(cluster.client())
    for number in range(RECORDS):
        producer.produce("events", VALUE, partition=number % PARTITIONS)
        if number % 1024 == 1023:
            assert producer.flush(120) == 0
    made, _ = store.during(lambda: cluster.command(1, "backup", "create", timeout=300))
    settings = dict(line.split("=", 1) for line in node.config.read_text().splitlines() if line.startswith(PREFIX))
    paths = [each.path for each in made if each.method == "PUT" and each.is_of_records]

    def speed(*command):
        return RECORDS * len(VALUE) / store.during(lambda: run(*command, seconds=300))[1] / 1e6

    def records(topic):
        consumer = Consumer(cluster.client(group_id="unused"))
        return sum(consumer.get_watermark_offsets(TopicPartition(topic, index), timeout=30)[1] for index in range(PARTITIONS))

    curl = ["curl", "-sf", "--noproxy", "*", "--cacert", settings[PREFIX + "ca.file"], "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", f"{KEY}:{SECRET}"]
    curl += ["--parallel", "--parallel-immediate", "--parallel-max", "16", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    curl += [word for path in paths for word in ("-o", os.devnull, settings[PREFIX + "endpoint"] + path)]
    of_store = median(speed(*curl) for _ in range(RUNS))
    copy = [BINARY, "restore", "--config", node.config, "--topic", "events", "--execute", "--bootstrap-server", cluster.servers]
    cluster.run("setting", "set", "coreline.backup.interval.ms=0")
    of_topic = median(speed(*copy, "--as", f"copy-{number}") for number in range(RUNS))
    counts = [records("copy-0")]
    cluster.kill(1)

    def restore_node():
        shutil.rmtree(node.data)
        return speed(BINARY, "restore", "--config", node.config, "--execute", "--force")

    of_node = median(restore_node() for _ in range(RUNS))
    cluster.start(1)
    until("the restored node is healthy", cluster.is_healthy)
    counts.append(records("events"))

finish(counts == [RECORDS, RECORDS], f"{counts} records; MB/s of the store {of_store:.0f}, of a node's restore {of_node:.0f}, of a topic's {of_topic:.0f}")
