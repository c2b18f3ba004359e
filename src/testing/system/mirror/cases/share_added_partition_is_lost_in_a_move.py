"""The jobs of a partition that was added while the workers were stopped must be delivered after a promotion, as at the source."""

import time

from confluent_kafka import ShareConsumer
from confluent_kafka.admin import AdminClient, NewPartitions
from harness.cases.three_nodes import finish
from harness.cases.two_clusters import pair


def work(c, seconds, during=lambda: None, until=10**9):
    w, got, end = ShareConsumer(c.client(group_id="workers")), 0, time.time() + seconds
    w.subscribe(["jobs"])
    while time.time() < end and got < until:
        during()
        got += len(w.poll(0.5))
    w.commit_sync(), w.close()
    return got


a, b = pair()
with a, b:
    a.begin(), b.begin(), a.create("jobs", [[1]])
    assert work(a, 30, lambda: a.produce("jobs", [0], 10), 1)
    work(a, 6)
    admin = AdminClient(a.client())
    admin.create_partitions([NewPartitions("jobs", 2)])["jobs"].result()
    time.sleep(1)
    assert a.produce("jobs", [1] * 50 + [0] * 7, 10) == 57
    b.command(1, "mirror", "create", "move", "--from", a.address(1))
    said = b.command(1, "mirror", "promote", "move", timeout=90)["messages"]
    here, there = work(b, 12, until=57), work(a, 12, until=57)
finish(here >= there, f"the workers get {here} jobs after the move, and {there} at the source; promote said {said}")
