"""Replication on 3 real nodes. These tests are short, so that a new one can start as a copy."""

import json

from harness.checkers import replicas
from harness.nodes import until


def lines(first, end):
    return "".join(f"record {number}\n" for number in range(first, end))


def partition(cluster):
    [topic] = json.loads(cluster.run("topic", "describe", "orders", "--json"))
    return topic["partitions"][0]


def test_acknowledged_records_survive_the_kill_of_the_leader(cluster):
    cluster.run("topic", "create", "orders", "--partitions", 1, "--replication-factor", 3, "--config", "min.insync.replicas=2")
    cluster.run("produce", "orders", "--acks", "all", input=lines(0, 100))

    old = partition(cluster)["leader"]
    cluster.kill(old)
    until("another node leads", lambda: partition(cluster)["leader"] in cluster.running)
    cluster.run("produce", "orders", "--acks", "all", input=lines(100, 200))
    assert cluster.run("consume", "orders", "--exit") == lines(0, 200)

    cluster.start(old)
    until("the old leader has caught up", lambda: old in partition(cluster)["isr"])
    first, second, third = (replicas.read_to(cluster.address(n), "orders-0", start=0, end=200, seconds=180) for n in cluster.ids)
    assert first.end == 200
    assert first == second == third
