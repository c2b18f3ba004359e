"""A second consumer joins a group of the new protocol that reads many partitions. Other clients must not notice.

The group subscribes to 6,000 topics of 12 partitions, which is less than the largest cluster of sizing.md. All settings of the
consumers and of the group are the defaults. While the partitions are divided, all nodes must keep running, and a producer of
another topic must not wait for more than 10 s. With --control the consumers ask for the assignor `range`.
"""

# tests: long=3 alone
# Its verdict is a latency with 72,000 partitions, which needs an optimised binary and an idle machine.

import atexit
import os
import sys
import time
from confluent_kafka import Consumer
from confluent_kafka.admin import AdminClient, NewTopic
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.journal.preallocate=off") as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    group, admin = cluster.group_of(1), AdminClient(cluster.client(topic_metadata_refresh_interval_ms=-1))
    for first in range(0, 6000, 500):
        created = admin.create_topics([NewTopic(f"tenant-{n}", 12, 1) for n in range(first, first + 500)], request_timeout=60)
        [topic.result() for topic in created.values()]
    assert cluster.produce("orders", [0, 1, 2], 100) == 3

    def join():
        """The consumer is never polled, so it reads nothing. Its library sends the heartbeats."""
        assignor = {"group_remote_assignor": "range"} if CONTROL else {}
        consumer = Consumer(cluster.client(group_id=group, group_protocol="consumer", topic_metadata_refresh_interval_ms=300_000, **assignor))
        consumer.subscribe(["^tenant-.*"], on_assign=lambda *_: None)
        return consumer

    consumers = [join()]
    assert wait_for(lambda: admin.describe_consumer_groups([group])[group].result().members, 60), "the first consumer did not join"
    time.sleep(3)
    consumers.append(join())
    began, failed, silent = time.time(), 0, set()
    while time.time() < began + 45:
        failed += cluster.produce("orders", [0, 1, 2], 100, seconds=10) < 3
        silent |= {i for i in cluster.ids if cluster.health(i, "live") != 200}
        time.sleep(1)
    ended = {i: node.exit_code() for i, node in cluster.nodes.items() if not node.is_running()}
    is_right = not ended and not failed and not silent
    atexit.register(lambda: sys.stdout.flush() or os._exit(0 if is_right else 1))  # consumers would wait for their coordinator
    finish(is_right, f"nodes that exited, with their codes: {ended}; that failed a liveness check: {sorted(silent)}; {failed} writes failed after 10 s")
