r"""A consumer of the new group protocol subscribes to ^orders-\w{1,32}, which is valid RE2, and must get the matching topic.

In RE2, \w stands for 63 ASCII characters, so this is a small pattern. With --control it is spelled [0-9A-Za-z_]{1,32}.
"""

import time
from confluent_kafka import Consumer
from harness.cases.three_nodes import CONTROL, Cluster, finish

PATTERN = "^orders-" + ("[0-9A-Za-z_]" if CONTROL else r"\w") + "{1,32}"

with Cluster("coreline.journal.preallocate=off", "min.insync.replicas=1", "offsets.topic.replication.factor=1", count=1) as cluster:
    cluster.begin()
    cluster.create("orders-europe", [[1]])
    assert cluster.produce("orders-europe", [0], 100) == 1
    consumer = Consumer(cluster.client(group_id="billing", group_protocol="consumer", auto_offset_reset="earliest"))
    consumer.subscribe([PATTERN])
    record, end = None, time.time() + 30
    while record is None and time.time() < end:
        record = consumer.poll(1)
    problem = "nothing arrived" if record is None else record.error()
    finish(not problem, f"subscription to {PATTERN}: {problem or 'the record arrived'}")
