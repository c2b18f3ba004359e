"""2,000 idle groups must not cost the source a request each in every pass, and a commit of one must still arrive.

`describe` must count each group once, although 3 brokers coordinate them. With --control, there are 20 groups.
"""

# tests: long=3

import time

from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient
from system.mirror.move_steps import commit, committed, fill, must
from harness.nodes import http_get, until
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

COUNT = 20 if CONTROL else 2000
old, new = Cluster(*ONE, count=1), Cluster("coreline.journal.preallocate=off")
new.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"


def requests(api):
    lines = http_get(old.address(1, 2), "/metrics", 30).splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith("kafka_network_requestmetrics_requests_total") and f'"{api}"' in line)


def following():
    rows = new.command(2, "mirror", "describe", "m")["states"]
    return {row["kind"]: row["count"] for row in rows if row["state"] == "following"}


def measure():
    """Returns the requests for offsets in each of 10 passes of each broker, and the seconds of one pass."""
    began, passes, fetches = time.monotonic(), requests("ListGroups"), requests("OffsetFetch")
    until("the passes are over", lambda: requests("ListGroups") >= passes + 30, 300, 1)
    return (requests("OffsetFetch") - fetches) / 10, (time.monotonic() - began) / 10


with old, new:
    old.begin(90), new.begin(90), fill(old, "in"), commit(old, "g0", **{"in": 5})
    admin = AdminClient(old.client())
    for first in range(0, COUNT, 20):
        groups = [ConsumerGroupTopicPartitions(f"g{n}", [TopicPartition("in", 0, 5)]) for n in range(first, first + 20)]
        [done.result() for answers in [admin.alter_consumer_group_offsets([group]) for group in groups] for done in answers.values()]
    must(new, "create", "m", "--from", old.address(1))
    until("each group is counted", lambda: following() == {"topic": 1, "group": COUNT}, 300, 1)
    until("all groups are copied", lambda: len(new.command(1, "group", "list", timeout=120)) == COUNT, 300, 3)
    each, seconds = measure()
    commit(old, "g7", **{"in": 50})
    until("the commit arrives", lambda: committed(new, "g7", "in") == 50, 120, 1)
finish(each < 800, f"{COUNT} idle groups cost {each:.0f} requests in a pass of {seconds:.1f} s")
