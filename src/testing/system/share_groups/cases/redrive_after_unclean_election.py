"""A redrive must not deliver other records that an unclean election has given the offsets of dead ones.

A worker rejects 2 jobs that both replicas have, and 2 that only the leader has. The other replica is elected, and gets 3 new jobs.

Expected: only the first 2 jobs come again, and the letters of the others are named. With --control, both replicas have all 4.
"""

# tests: quick; rotating jvm --java

import json
import time

from confluent_kafka import AcknowledgeType

from harness.nodes import run, until
from system.share_groups.share_clients import ShareConsumer
from harness.cases.three_nodes import CONTROL, Cluster, finish


def work(kind: AcknowledgeType, count: int) -> list[int]:
    """Acknowledges this number of records, unless they take too long. Returns their offsets when they are finished."""
    offsets: list[int] = []
    end = time.monotonic() + 90
    while len(offsets) < count and time.monotonic() < end:
        for record in worker.poll(0.3):
            worker.acknowledge(record, kind)
            offsets.append(record.offset())
    worker.commit_sync()
    until("the group has no lag", lambda: json.loads(cluster.run("group", "describe", "workers", "--json"))[0]["lag"] == 0)
    return offsets


def write_and(kind: AcknowledgeType, count: int) -> None:
    assert cluster.produce("jobs", [0] * count, 10, seconds=60) == count and len(work(kind, count)) == count


with Cluster("coreline.journal.preallocate=off", "coreline.cores=1", "min.insync.replicas=1") as cluster:
    cluster.begin()
    cluster.create("jobs", [[2, 3]], unclean_leader_election_enable="true")
    cluster.create("dlq.jobs", [[1]], errors_deadletterqueue_group_enable="true")
    settings = "share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name=dlq.jobs"
    run("kafka-configs", "--bootstrap-server", cluster.servers, "--alter", "--entity-type", "groups", "--entity-name", "workers", "--add-config", settings)
    worker = ShareConsumer(cluster.client(group_id="workers", share_acknowledgement_mode="explicit"))
    worker.subscribe(["jobs"])
    write_and(AcknowledgeType.REJECT, 2)
    if not CONTROL:
        cluster.stop(3)
    write_and(AcknowledgeType.REJECT, 2)
    cluster.kill(2)
    if not CONTROL:
        cluster.start(3)
    until("node 3 leads", lambda: cluster.partitions("jobs", 1) == [(3, [3])])
    write_and(AcknowledgeType.ACCEPT, 3)
    letters = json.loads(cluster.run("group", "redrive", "workers", "--json"))["letters"]
    gone = sorted({letter["offset"] for letter in letters if "truncated" in (letter["reason"] or "")})
    again = sorted(work(AcknowledgeType.ACCEPT, 4 if CONTROL else 2))
    worker.close()
finish((again, gone) == (([0, 1, 2, 3], []) if CONTROL else ([0, 1], [2, 3])), f"offsets {again} came again, and {gone} are named as truncated")
