"""A topic that is deleted while it is in use must come back under its name, and no acknowledged record may be lost.

A running producer creates the topic again at once, with as many partitions.

Expected: the error of `undelete` names --replace. With it, the topic is back with its partitions and offsets, the idempotent producer
continues in it, and the newer topic is in the trash with its records. A repeated command changes nothing. With --control, automatic
creation is off.
"""

# tests: quick

import threading

from confluent_kafka import Consumer, Producer, TopicPartition
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_store import cli

TRASH = ["coreline.topic.trash.ms=3600000", "coreline.topic.trash.min.free.percent=0"]

with Cluster(*ONE, *TRASH, f"auto.create.topics.enable={str(not CONTROL).lower()}", count=1) as cluster:
    cluster.begin()
    cluster.create("orders", [[1]] * 3)
    stop, acknowledged = threading.Event(), list[str]()

    def application() -> None:
        producer, number = Producer(cluster.client(enable_idempotence=True, topic_metadata_refresh_interval_ms=200)), 0
        while not stop.wait(0.02):
            number += 1
            producer.produce("orders", str(number), partition=0, on_delivery=lambda error, record: error or acknowledged.append(record.value().decode()))
            producer.poll(0)

    def await_records() -> None:
        count = len(acknowledged)
        until("the producer continues", lambda: len(acknowledged) > count + 20)

    def values(topic: str) -> set[str]:
        return set(cluster.run("consume", topic, "--exit").split())

    (thread := threading.Thread(target=application, daemon=True)).start()
    await_records()
    group = Consumer(cluster.client(group_id="billing"))
    group.committed([TopicPartition("orders", 0)], timeout=60)
    group.commit(offsets=[TopicPartition("orders", 0, 7)], asynchronous=False)
    cluster.run("topic", "delete", "orders")
    if not CONTROL:
        until("the newer topic has records", lambda: "orders" in cluster.run("topic", "list") and values("orders"))
        assert len(cluster.partitions("orders", 1)) == 3, "producers would keep another number of partitions for minutes"
        code, text = cli("topic", "undelete", "orders", "--bootstrap-server", cluster.servers)
        assert code != 0 and "--replace" in text, text
    [result] = cluster.command(1, "topic", "undelete", "orders", "--replace")
    await_records()
    stop.set()
    thread.join()
    kept = values("orders")
    if not CONTROL:
        code, text = cli("topic", "undelete", "orders", "--replace", "--bootstrap-server", cluster.servers)
        assert code != 0 and "already been undeleted" in text, text
        cluster.run("topic", "undelete", "orders", f"--id={result['replaced_id']}", "--as", "orders-newer")
        kept |= values("orders-newer")
    partitions, offset = len(cluster.partitions("orders", 1)), group.committed([TopicPartition("orders", 0)], timeout=60)[0].offset
    group.close()
lost = set(acknowledged) - kept
finish((partitions, offset) == (3, 7) and not lost, f"orders has {partitions} of 3 partitions, the group is at {offset}, and {len(lost)} records are lost")
