"""After a promotion, a consumer must begin where it would have begun at the source.

A group is at offset 80. Its owner deletes it at the source, to process the topic again from the start. The mirror runs all the
time, and is then promoted. The consumer must get offset 0, as it does at the source. With --control, the group is reset to 0.
"""

import time
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()


def consumer(cluster):
    return Consumer(cluster.client(group_id="billing", enable_auto_commit=False, auto_offset_reset="earliest"))


def committed(cluster, offset=None):
    """Commits an offset, if one is given. Returns the group's offset."""
    client = consumer(cluster)
    client.committed([TopicPartition("orders", 0)], timeout=30)
    if offset is not None:
        client.commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)
    found = client.committed([TopicPartition("orders", 0)], timeout=30)[0].offset
    client.close()
    return found


def first_offset(cluster):
    client = consumer(cluster)
    client.subscribe(["orders"])
    record = client.poll(40)
    client.close()
    return None if record is None else record.offset()


with old, new:
    old.begin(), new.begin()
    old.create("orders", [[1]]), old.produce("orders", [0] * 100, 10), committed(old, 80)
    new.command(1, "mirror", "create", "move", "--from", old.address(1))
    assert wait_for(lambda: committed(new) == 80, 40), "the offset was not copied"
    time.sleep(4)
    admin = AdminClient(old.client())
    committed(old, 0) if CONTROL else admin.delete_consumer_groups(["billing"])["billing"].result()
    time.sleep(20)
    said = new.command(1, "mirror", "promote", "move", timeout=90)["messages"]
    there, here = first_offset(old), first_offset(new)
finish(here == there, f"the consumer begins at offset {here}, and would at {there} at the source; promote said {said}")
