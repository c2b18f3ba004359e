"""A consumer group must not skip its backlog when a deleted topic is restored, even if its consumers keep running.

Three groups have read 400 of 1,000 orders. One is stopped; the others run, with either protocol, and with the default `latest`.

Expected: the plan names the groups, and each gets exactly its 600 waiting orders. With --control, the topic comes back from the trash.
"""

import json

from confluent_kafka import Consumer, TopicPartition
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import BACKUPS, after_backups
from harness.cases.with_store import single

with single(*BACKUPS, f"coreline.topic.trash.ms={3600000 * CONTROL}", "coreline.topic.trash.min.free.percent=0") as cluster:
    cluster.begin()
    cluster.create("orders", [[1]])
    cluster.create("other", [[1]])
    assert cluster.produce("orders", [0] * 1000, 10) == 1000
    groups = {"stopped": "classic", "classic": "classic", "consumer": "consumer"}
    consumers = {
        name: Consumer(cluster.client(group_id=name, group_protocol=protocol, topic_metadata_refresh_interval_ms=100)) for name, protocol in groups.items()
    }
    for consumer in consumers.values():
        consumer.committed([TopicPartition("orders", 0)], timeout=60)
        consumer.commit(offsets=[TopicPartition("orders", 0, 400)], asynchronous=False)
    after_backups(cluster)
    cluster.run("topic", "delete", "orders")
    for name in "classic", "consumer":
        consumers[name].subscribe(["orders", "other"])
        until(f"group {name} has a member", lambda: consumers[name].poll(0.1) is None and consumers[name].assignment())
    if CONTROL:
        cluster.run("topic", "undelete", "orders", "--force")
    else:
        plan = json.loads(cluster.run("restore", "--config", cluster[1].config, "--topic", "orders", "--as", "orders", "--execute", "--force", "--json"))
        assert {group["group"]: group["backlog"] for group in plan["groups"]} == dict.fromkeys(groups, 600), plan
    consumers["stopped"].subscribe(["orders"])
    offsets: dict[str, list[int]] = {name: [] for name in groups}

    def have_all() -> bool:
        for name, consumer in consumers.items():
            offsets[name] += [record.offset() for record in consumer.consume(1000, 0.1) if not record.error()]
        return all(999 in read for read in offsets.values())

    until("all groups have the last order", have_all)
    for consumer in consumers.values():
        consumer.close()
finish(all(read == list(range(400, 1000)) for read in offsets.values()), f"of 600 waiting orders: { {name: len(read) for name, read in offsets.items()} }")
