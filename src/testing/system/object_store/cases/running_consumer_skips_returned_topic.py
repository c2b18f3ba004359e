"""A running consumer must not skip records when a deleted topic replaces a newer one.

Expected: `undelete --replace` refuses and names the groups of both protocols, but not one that reads another topic. It works once
they have stopped. With --control, they stop before the first command.
"""

# tests: rotating

from confluent_kafka import Consumer
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish, until
from harness.cases.with_store import cli

TRASH = ["coreline.topic.trash.ms=3600000", "coreline.topic.trash.min.free.percent=0"]

with Cluster(*ONE, *TRASH, "group.initial.rebalance.delay.ms=0", count=1) as cluster:
    cluster.begin()
    cluster.run("produce", "orders", input="old\n")
    cluster.run("topic", "delete", "orders")
    cluster.create("orders", [[1]])
    cluster.create("other", [[1]])

    def member(group: str, protocol: str, topic: str) -> Consumer:
        consumer = Consumer(cluster.client(group_id=group, group_protocol=protocol))
        consumer.subscribe([topic])
        until(f"{group} has a member", lambda: consumer.poll(0.1) is None and consumer.assignment())
        return consumer

    readers, bystander = [member("billing", "classic", "orders"), member("shipping", "consumer", "orders")], member("audit", "classic", "other")
    if not CONTROL:
        code, text = cli("topic", "undelete", "orders", "--replace", "--bootstrap-server", cluster.servers)
        assert code == 1 and [f"group {name}" in text for name in ("billing", "shipping", "audit")] == [True, True, False], text
    for reader in readers:
        reader.close()
    cluster.run("topic", "undelete", "orders", "--replace")
    bystander.close()
    values = cluster.run("consume", "orders", "--exit").split()
finish(values == ["old"], f"the topic has {values}")
