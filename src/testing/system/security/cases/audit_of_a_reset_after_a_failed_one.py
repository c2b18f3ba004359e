"""A reset fails because the group has a member, and is repeated after that has left. It must be recorded. --control: no first attempt."""

from system.security.audit_events import read
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish, until, wait_for

with Cluster(*ONE, "coreline.audit.enable=true", "group.initial.rebalance.delay.ms=0", count=1) as cluster:
    cluster.begin()
    cluster.create("orders", [[1]])
    cluster.produce("orders", [0] * 9, 5)
    member, admin = Consumer(cluster.client(group_id="billing")), AdminClient(cluster.client())
    member.subscribe(["orders"])
    until("it has joined", lambda: (member.poll(0.2), member.assignment())[1], 30)

    def reset():
        asked = ConsumerGroupTopicPartitions("billing", [TopicPartition("orders", 0, 3, leader_epoch=0)])
        try:
            return admin.alter_consumer_group_offsets([asked])["billing"].result().topic_partitions[0].error
        except KafkaException as error:
            return error

    assert CONTROL or reset()
    member.close()
    assert not reset()
    now = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("billing")])["billing"].result().topic_partitions[0].offset

    def outcomes():
        return [e.get("status_code") or e["status"] for e in read(cluster.address(1)) if e["message"] == "offsets reset"]

    wait_for(lambda: "Success" in outcomes(), 20)
    told = outcomes()
    finish("Success" in told, f"the offset is now {now}; the events of resets say {told}")
