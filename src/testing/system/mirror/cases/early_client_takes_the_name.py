"""A client that comes too early must not create a topic that a mirror is about to copy.

The mirror is paused while the source gets a new topic, and a producer asks the standby for that name.

Expected: the standby does not create it, and the mirror copies it later. Names that the mirror does not select, and all names after
a move or the promotion, are still created automatically. With --control, no client asks.
"""

from confluent_kafka import Producer
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

source, standby = pair()
with source, standby:
    source.begin()
    standby.begin()
    source.create("shop.first", [[1]])
    standby.run("mirror", "create", "m", "--from", source.servers, "--topics", "shop[.].*")
    standby.run("mirror", "pause", "m")
    source.run("produce", "shop.orders", input="order\n")
    producer = Producer(standby.client())

    def is_created(name: str) -> bool:
        producer.list_topics(name, timeout=60)
        return name in standby.run("topic", "list")

    if not CONTROL:
        assert not is_created("shop.orders") and "a mirror selects its name" in standby[1].output()
    until("another name is created", lambda: is_created("local"))
    standby.run("mirror", "resume", "m")
    until("the topic is copied", lambda: "shop.orders" in standby.run("topic", "list") and standby.readable("shop.orders") == 1)
    standby.run("mirror", "promote", "m", "--topic", "shop.first")
    until("a selected name is created after a move", lambda: is_created("shop.own"))
    standby.run("mirror", "promote", "m", "--ignore-warnings")
    until("a selected name is created after the promotion", lambda: is_created("shop.later"))
finish(True, "the name stays free for the mirror")
