"""Workers must go on by themselves, and lose no job, while each of 3 nodes is killed in turn: so are all leaders and the coordinator.

The workers use librdkafka, or Java's consumer (--java), or Spring's share listener (--spring). They reject
every tenth job. In the end, its dead letters are redriven through another failover.

Expected: all jobs arrive while a node is down, each rejected one has a letter, and only those are delivered again. With --control, no node is killed.
"""

# tests: rotating; rotating jvm --java; rotating jvm --spring

import itertools
import json
import sys
import threading

from confluent_kafka import AcknowledgeType, Producer

from harness.nodes import run, until, wait_for
from system.share_groups.share_clients import ShareConsumer, start_java
from harness.cases.three_nodes import CONTROL, Cluster, finish

received: list[str] = []
written: list[str] = []
has_ended = threading.Event()


def work(settings: dict[str, object]) -> None:
    consumer = ShareConsumer(settings)
    consumer.subscribe(["jobs"])
    while not has_ended.is_set():
        for record in consumer.poll(0.2):
            received.append(job := record.value().decode())
            consumer.acknowledge(record, AcknowledgeType.REJECT if job.startswith("bad") else AcknowledgeType.ACCEPT)
    consumer.close()


def start_workers() -> list[threading.Thread]:
    """Returns the threads that end with `has_ended`."""
    if "--spring" in sys.argv:
        lines = start_java("SpringWorker", cluster.servers, "workers", "jobs").stdout or ()
        threading.Thread(target=lambda: received.extend(map(str.strip, lines)), daemon=True).start()
        return []
    settings = cluster.client(group_id="workers", share_acknowledgement_mode="explicit")
    threads = [threading.Thread(target=work, args=[settings], daemon=True) for _ in range(2)]
    for thread in threads:
        thread.start()
    return threads


def write(count: int) -> None:
    for number in itertools.islice(numbers, count):
        job = f"{'bad' if number % 10 == 0 else 'job'}-{number}"
        producer.produce("jobs", job, partition=number % 3, on_delivery=lambda error, record: error or written.append(record.value().decode()))
    assert producer.flush(90) == 0


def await_all(when: str) -> None:
    if not wait_for(lambda: set(written) <= set(received), 120):
        finish(False, f"{len(set(written) - set(received))} of {len(written)} jobs have not arrived {when}")


def await_no_lag() -> None:
    until("the group has no lag", lambda: all(row["lag"] == 0 for row in json.loads(cluster.run("group", "describe", "workers", "--json"))))


def redrive(*flags: str) -> set[str]:
    """Returns the partition and the offset of each record."""
    letters = json.loads(cluster.run("group", "redrive", "workers", "--json", *flags))["letters"]
    return {f"{letter['partition']}:{letter['offset']}" for letter in letters if letter["result"] == "redriven"}


with Cluster("coreline.journal.preallocate=off", "coreline.cores=1", "group.share.record.lock.duration.ms=15000") as cluster:
    cluster.begin()
    cluster.create("jobs", [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    cluster.create("dlq.jobs", [[1, 2, 3]], errors_deadletterqueue_group_enable="true")
    settings = "share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name=dlq.jobs"
    run("kafka-configs", "--bootstrap-server", cluster.servers, "--alter", "--entity-type", "groups", "--entity-name", "workers", "--add-config", settings)
    producer, numbers, workers = Producer(cluster.client(enable_idempotence=True, batch_num_messages=5)), itertools.count(), start_workers()
    write(30)
    await_all("before any fault")
    for node in cluster.ids:
        # The workers are still busy with these when the node dies.
        write(300)
        if not CONTROL:
            cluster.kill(node)
        write(300)
        await_all(f"while node {node} is down")
        if not CONTROL:
            cluster.start(node)
            until("all replicas are in sync", cluster.is_healthy)
    await_no_lag()
    bad, before = {job for job in written if job.startswith("bad")}, len(received)
    with_letters = redrive("--dry-run")
    if not CONTROL:
        cluster.kill(1)
    redriven = redrive()
    wait_for(lambda: bad <= set(received[before:]), 120)
    again = set(received[before:])
    has_ended.set()
    for worker in workers:
        worker.join(60)
figures = f"{len(written)} jobs came {before} times; of {len(bad)} rejected ones, {len(with_letters)} had letters, and {len(again)} came again"
finish(len(written) == 1830 and len(with_letters) == len(bad) and redriven == with_letters and again == bad, figures)
