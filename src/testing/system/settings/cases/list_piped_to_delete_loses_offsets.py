"""`coreline topic list | xargs coreline topic delete` must not delete the offsets of all groups.

The list includes __consumer_offsets, whose groups the trash does not bring back.

Expected: the command asks for --force and deletes nothing, so the group keeps its offset. With --force, it deletes the topic.
With --control, only `orders` is deleted, and undeleted.
"""

from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, attempt, finish

with Cluster(*ONE, "coreline.topic.trash.ms=86400000", "group.initial.rebalance.delay.ms=0", count=1) as cluster:
    cluster.begin()
    cluster.run("produce", "orders", input="order\n" * 100)
    assert cluster.run("consume", "orders", "--group", "billing", "-n", 40).count("order") == 40
    if CONTROL:
        cluster.run("topic", "delete", "orders")
        cluster.run("topic", "undelete", "orders")
    else:
        deleted = attempt(BINARY, "topic", "delete", *cluster.run("topic", "list").split(), "--bootstrap-server", cluster.servers)
        assert deleted.returncode == 1 and "--force" in deleted.stderr, deleted
    count = cluster.run("consume", "orders", "--group", "billing", "--offset", "end", "--exit").count("order")
    assert cluster.run("topic", "delete", "__consumer_offsets", "--force") == "deleted __consumer_offsets\n"
finish(count == 60, f"the group gets {count} of its 60 unread records")
