"""A group has moved, and reads a topic that is still mirrored. No client may create that topic or another one after its copy is deleted.

Expected: the mirror copies the topic anew. A group that the promotion of its topic leaves behind is not shown as excluded.
With --control, no client asks for the topic.
"""

from confluent_kafka import Producer
from system.mirror.move_steps import commit, committed, fill, must
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair
from harness.nodes import until, wait_for

old, new = pair()
with old, new:
    old.begin(90), new.begin(90), fill(old, "orders"), fill(old, "bills"), fill(old, "unread")
    commit(old, "billing", orders=5), commit(old, "stays", bills=5)
    must(new, "create", "m", "--from", old.address(1)), must(new, "promote", "m", "--group", "billing"), must(new, "promote", "m", "--topic", "bills")
    client = Producer(new.client())
    client.list_topics("bills", timeout=60)
    new.run("topic", "delete", "orders")
    if not CONTROL:
        client.list_topics("orders", timeout=60)
    is_copied = wait_for(lambda: "orders" in new.run("topic", "list") and new.readable("orders", 3) == 100, 30)
    new.run("topic", "delete", "unread")
    if not CONTROL:
        client.list_topics("unread", timeout=60)
    is_copied &= wait_for(lambda: "unread" in new.run("topic", "list") and new.readable("unread", 3) == 100, 30)
    for offset in (6, 7) if is_copied else ():
        commit(old, "marker", orders=offset)
        until("a pass over the groups has run", lambda offset=offset: committed(new, "marker", "orders") == offset)
    states = {name: row["state"] for row in new.command(1, "mirror", "describe", "m")["states"] if row["kind"] == "group" for name in row["names"]}
finish(is_copied and states["stays"] == "following", f"the topic is copied anew: {is_copied}; the groups: {states}")
