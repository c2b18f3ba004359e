"""Two topics get `coreline.max.cores=1` while node 3 is down. When it is back, the moves of the first one take more than a minute.

Expected: `status` does not report the second topic as stuck while it waits for its turn. With --control, node 3 stays up.
"""

# tests: long=2
# Moving 1,000 partitions on 2 nodes needs an optimised binary.

import time

from harness.nodes import BINARY, attempt, until
from harness.cases.three_nodes import CONTROL, Cluster, finish

# A move and the pause after it take at least 100 ms, and a job is stuck after 60 s.
TOPICS, WATCHED_S = {"large": 1000, "small": 4}, 70
SETTINGS = ["coreline.cores=all", "coreline.test.shards=4", "coreline.journal.bytes=16777216", "coreline.journal.preallocate=off"]


def has_in_sync(nodes):
    return all([in_sync for _, in_sync in cluster.partitions(topic, 1)] == [nodes] * count for topic, count in TOPICS.items())


with Cluster(*SETTINGS, "coreline.stall.threshold.ms=60000") as cluster:
    cluster.begin(90)
    for topic, count in TOPICS.items():
        cluster.create(topic, [[1, 3]] * count)
    until("the topics are known", lambda: has_in_sync([1, 3]))
    if not CONTROL:
        cluster.stop(3)
    for topic in TOPICS:
        cluster[1].run("topic", "alter", topic, "--config", "coreline.max.cores=1")
    if not CONTROL:
        cluster.start(3, seconds=90)
    until("node 3 is in sync", lambda: has_in_sync([1, 3]), 120)
    time.sleep(WATCHED_S)
    status = attempt(BINARY, "status", "--bootstrap-server", cluster.servers)
    assert "controller" in status.stdout, status
    stuck = [line.strip() for line in status.stdout.splitlines() if "coreline.max.cores of topic" in line]
    finish(not stuck, f"status exits with {status.returncode}, and reports as stuck: {stuck}")
