"""A redrive must finish although the memory of the core holds only 448 of the group's share-partitions.

A worker rejects one job in each of 600 partitions, and its share-partitions fill the memory.

Expected: one run redrives all letters. After a restart, a dry run leaves nothing in memory. With --control, there are 400 partitions.
"""

import time

from confluent_kafka import AcknowledgeType, KafkaException, Producer, ShareConsumer

from harness.nodes import BINARY, attempt, run, until
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

PARTITIONS = 400 if CONTROL else 600

with Cluster(*ONE, f"queued.max.request.bytes={16 << 20}", count=1) as cluster:
    cluster.begin()
    cluster.create("jobs", [[1]] * PARTITIONS)
    cluster.create("dlq.jobs", [[1]], errors_deadletterqueue_group_enable="true")
    settings = "share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name=dlq.jobs"
    run("kafka-configs", "--bootstrap-server", cluster.servers, "--alter", "--entity-type", "groups", "--entity-name", "workers", "--add-config", settings)
    producer = Producer(cluster.client())
    for partition in range(PARTITIONS):
        producer.produce("jobs", "job", partition=partition)
    assert producer.flush(60) == 0
    worker, rejected, end = ShareConsumer(cluster.client(group_id="workers", share_acknowledgement_mode="explicit")), set[int](), time.monotonic() + 180
    worker.subscribe(["jobs"])
    while len(rejected) < PARTITIONS and time.monotonic() < end:
        try:
            for record in worker.poll(0.3):
                worker.acknowledge(record, AcknowledgeType.REJECT)
                rejected.add(record.partition())
        except KafkaException:
            # A partition was refused, and waits for its turn.
            continue
    worker.commit_sync()
    worker.close()
    until("all letters are written", lambda: cluster.readable("dlq.jobs") >= PARTITIONS)
    done = attempt(BINARY, "group", "redrive", "workers", "--bootstrap-server", cluster.servers)
    cluster.kill(1)
    cluster.start(1)
    until("the node is healthy", cluster.is_healthy)
    preview, held = cluster.run("group", "redrive", "workers", "--dry-run").strip(), cluster.metric(1, "coreline_share_memory_bytes")
is_right = done.returncode == 0 and preview == f"would redrive 0 letters from dlq.jobs; redriven before: {PARTITIONS}" and held == 0
finish(is_right, f"exit code {done.returncode} {done.stderr[:200]}; then {preview}, and {held:.0f} bytes are held")
