"""Planned changes of leaders in a healthy cluster lose no record that was acknowledged with acks=1.

Leadership moves by preferred elections, reassignments, maintenance mode, balancing and controlled shutdowns, while a producer writes.
With --control, the producer has acks=all.
"""

# tests: rotating

import itertools
import threading
import time

from confluent_kafka import Consumer, ElectionType, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness.cases.three_nodes import CONTROL, Cluster, finish
from harness.nodes import until

PARTITIONS = range(6)
acknowledged, stop = set(), threading.Event()


def application():
    producer = Producer(cluster.client(acks="all" if CONTROL else "1", linger_ms=0))
    for n in itertools.takewhile(lambda _: not stop.wait(0.0002), itertools.count()):
        producer.produce("orders", b"%d" % n, partition=n % len(PARTITIONS), on_delivery=lambda error, record: error or acknowledged.add(record.value()))
        producer.poll(0)
    producer.flush(20)


def settle():
    until("all replicas are in sync", cluster.is_healthy)
    goal = len(acknowledged) + 300
    until("the producer writes", lambda: len(acknowledged) >= goal)


def assign(*replicas):
    cluster.command(1, "reassignment", "start", *(f"orders-{p}={','.join(map(str, replicas))}" for p in PARTITIONS))
    until("the reassignment is complete", lambda: [isr for _, isr in cluster.partitions("orders", 1)] == [sorted(replicas)] * len(PARTITIONS))


def lead(first):
    def elect():
        admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition("orders", p) for p in PARTITIONS]).exception()
        return {leader for leader, _ in cluster.partitions("orders", 1)} == {first}

    assign(first, *(i for i in cluster.ids if i != first))
    until(f"broker {first} leads", elect)
    settle()


# A busy test machine must not look like a stall, after which leaders are replaced without a hand-over.
with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "coreline.stall.threshold.ms=5000") as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 2, 3]] * len(PARTITIONS))
    admin, thread = AdminClient(cluster.client()), threading.Thread(target=application, daemon=True)
    thread.start()
    for node in cluster.ids:
        lead(node)
        assign(*(i for i in cluster.ids if i != node))
        lead(node)
        cluster.command(1, "broker", "maintenance", node, "on")
        cluster.command(1, "broker", "maintenance", node, "off")
        lead(node)
        cluster.stop(node)
        cluster.start(node)
        settle()
    lead(1)
    cluster.command(1, "cluster", "balance", timeout=180)
    until("the balancer has spread the leaders", lambda: len({leader for leader, _ in cluster.partitions("orders", 1)}) == 3)
    settle()
    stop.set()
    thread.join()
    consumer, lost, end = Consumer(cluster.client(group_id="unused")), set(acknowledged), time.time() + 20
    consumer.assign([TopicPartition("orders", p, 0) for p in PARTITIONS])
    while lost and time.time() < end:
        lost -= {record.value() for record in consumer.consume(10000, 1)}
    consumer.close()
finish(not lost, f"{len(lost)} of {len(acknowledged)} acknowledged records are lost")
