"""The topics that Kafka Streams purges must not stop a mirror that was away for a moment.

Kafka Streams deletes the records of its repartition topics once it has processed them. Those of a foreign-key join are named
`…-SUBSCRIPTION-REGISTRATION-…-topic` and `…-SUBSCRIPTION-RESPONSE-…-topic`. The mirror's node is restarted while Streams writes
and purges. The mirror must then follow the source again. With --control, the topic's name ends in `-repartition`.
"""

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
TOPIC = "shop-counts-repartition" if CONTROL else "shop-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic"


def row():
    return new.command(1, "mirror", "describe", "standby")["topics"][0]


with old, new:
    old.begin(), new.begin()
    old.create(TOPIC, [[1]], retention_ms=-1, segment_bytes=52428800), old.produce(TOPIC, [0] * 10, 10)
    new.command(1, "mirror", "create", "standby", "--from", old.address(1))
    assert wait_for(lambda: row()["state"] == "mirroring", 40), "the mirror did not catch up"
    new.kill(1)
    old.produce(TOPIC, [0] * 10, 10)
    admin = AdminClient(old.client())
    [future.result() for future in admin.delete_records([TopicPartition(TOPIC, 0, 17)]).values()]
    new.spawn(1)
    assert wait_for(lambda: new.health(1, "ready") == 200, 40), "the node did not start"
    follows, last = wait_for(lambda: new.readable(TOPIC, 5) == 3, 25), row()
finish(bool(follows), f"the topic is {last['state']}: {last['note']}")
