"""Filters leave out topics, groups and ACLs. A change selects more or less from then on, and deletes nothing.

The source has 1 replica of each topic, and this cluster's default is 3. New topics are tiered unless they are compacted. With
--control, the change excludes nothing.
"""

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.two_clusters import AUTH, acl, has

old, new = Cluster(*ONE, *AUTH, count=1), Cluster(*AUTH, "coreline.cores=1", "coreline.journal.preallocate=off")
new.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"
(new.home / "bucket").mkdir()
new.configure(f"coreline.remote.storage.url=file://{new.home}/bucket")


def offset(cluster, group, commit=None):
    consumer = Consumer(cluster.client(group_id=group))
    if commit:
        consumer.commit(offsets=[TopicPartition("orders", 0, commit)], asynchronous=False)
    found = consumer.committed([TopicPartition("orders", 0)], timeout=20)[0].offset
    consumer.close()
    return found


def is_tiered(topic):
    admin = AdminClient(new.client())
    return next(iter(admin.describe_configs([ConfigResource("topic", topic)]).values())).result()["remote.storage.enable"].value == "true"


def topics():
    return [topic["name"] for topic in new.command(1, "mirror", "describe", "move")["topics"]]


with old, new:
    old.begin(), new.begin()
    old.create("orders", [[1]]), old.create("keys", [[1]], cleanup_policy="compact"), old.create("tmp-1", [[1]]), old.produce("orders", [0] * 5, 10)
    offset(old, "shop", 1), offset(old, "tmp", 1), acl(old, "add"), acl(old, "add", "tmp")
    filters = ["--exclude-topics", "tmp.*", "--exclude-groups", "tmp", "--exclude-acls", "User:tmp"]
    new.command(1, "mirror", "create", "move", "--from", old.address(1), "--tiered", *filters)
    until("a group is copied", lambda: offset(new, "shop") == 1, 30)
    found = {
        "left out": topics() == ["keys", "orders"] and offset(new, "tmp") < 0 and has(new) and not has(new, "tmp"),
        "tiered": is_tiered("orders") and not is_tiered("keys"),
        "3 replicas": len(AdminClient(new.client()).list_topics("orders", 10).topics["orders"].partitions[0].replicas) == 3,
    }
    filters[1::2] = ["", "", ""] if CONTROL else ["orders", "shop", "User:shop"]
    said = new.command(1, "mirror", "alter", "move", *filters)["messages"]
    old.produce("orders", [0] * 5, 10)
    until("the others are copied", lambda: "tmp-1" in topics() and offset(new, "tmp") == 1 and has(new, "tmp"), 40)
    found["nothing deleted"] = new.readable("orders") == 10 and offset(new, "shop") == 1 and has(new)
    found["named"] = CONTROL or "no longer selected" in said[0]
    acl(old, "remove")
    until("a revocation still arrives", lambda: not has(new), 40)
finish(all(found.values()), str(found))
