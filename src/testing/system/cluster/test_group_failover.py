"""A group keeps its place when its coordinator dies."""

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness.nodes import until


def test_a_committed_offset_survives_the_loss_of_its_coordinator(cluster):
    cluster.run("topic", "create", "orders", "--replication-factor", 3)
    servers = {"bootstrap.servers": cluster.servers}
    before = Consumer({**servers, "group.id": "billing"})
    before.commit(offsets=[TopicPartition("orders", 0, 7)], asynchronous=False)
    before.close()
    until("all replicas are in sync", cluster.is_healthy)
    admin = AdminClient(servers)
    group = admin.describe_consumer_groups(["billing"])["billing"].result()

    cluster.kill(group.coordinator.id)

    after = Consumer({**servers, "group.id": "billing"})
    [committed] = after.committed([TopicPartition("orders", 0)], timeout=60)
    after.close()
    assert committed.offset == 7
