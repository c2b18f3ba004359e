"""Steps of the cases in which the share group `workers` reads the topic `jobs`."""

import time
from collections.abc import Iterable

from confluent_kafka import AcknowledgeType, Producer

from harness.nodes import run, until
from system.share_groups.share_clients import ShareConsumer
from harness.cases.three_nodes import Cluster

# With this, a core has 4 MiB for share groups, of which 300 share-partitions take 59 %.
LITTLE_MEMORY = f"queued.max.request.bytes={16 << 20}"
EARLIEST = "share.auto.offset.reset=earliest"


def set_up_group(cluster: Cluster, *settings: str) -> None:
    """Gives the group a dead-letter topic and these settings."""
    cluster.create("dlq.jobs", [[1]], errors_deadletterqueue_group_enable="true")
    added = ",".join(["errors.deadletterqueue.topic.name=dlq.jobs", *settings])
    run("kafka-configs", "--bootstrap-server", cluster.servers, "--alter", "--entity-type", "groups", "--entity-name", "workers", "--add-config", added)


def add_jobs(cluster: Cluster, partitions: Iterable[int]) -> None:
    producer = Producer(cluster.client(linger_ms=100))
    for partition in partitions:
        producer.produce("jobs", b"job", partition=partition)
    assert producer.flush(60) == 0


def new_worker(cluster: Cluster) -> ShareConsumer:
    worker = ShareConsumer(cluster.client(group_id="workers", share_acknowledgement_mode="explicit"))
    worker.subscribe(["jobs"])
    return worker


def open_partitions(cluster: Cluster, worker: ShareConsumer, partitions: int) -> None:
    """Fetches until this number of empty share-partitions is in memory."""
    until("all partitions are fetched", lambda: not len(worker.poll(0.5)) and cluster.metric(1, "coreline_share_memory_bytes") >= partitions * 8192)


def work(worker: ShareConsumer, jobs: int, seconds: float = 30, rejects_each: int = 0) -> list[int]:
    """Acknowledges this number of deliveries, and returns their offsets. It rejects the multiples of `rejects_each`."""
    offsets, end = list[int](), time.monotonic() + seconds
    while len(offsets) < jobs and time.monotonic() < end:
        for record in worker.poll(0.3):
            offsets.append(record.offset())
            worker.acknowledge(record, AcknowledgeType.REJECT if rejects_each and record.offset() % rejects_each == 0 else AcknowledgeType.ACCEPT)
        worker.commit_sync()
    return offsets


def work_once(cluster: Cluster, jobs: int, seconds: float = 30, rejects_each: int = 0) -> list[int]:
    """Does the same with a worker of its own."""
    worker = new_worker(cluster)
    offsets = work(worker, jobs, seconds, rejects_each)
    worker.close()
    return offsets


def make_letters(cluster: Cluster, jobs: int) -> None:
    add_jobs(cluster, [0] * jobs)
    assert len(work_once(cluster, jobs, rejects_each=1)) == jobs
    until("all letters are written", lambda: cluster.readable("dlq.jobs") >= jobs)
