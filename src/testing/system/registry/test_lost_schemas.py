"""Schema ids whose records are gone: none is returned to a producer, or given to another schema."""

import json

import pytest
import requests

from harness.nodes import until


def register(cluster, node, subject, kind):
    url = f"http://{cluster.address(node, 3)}/subjects/{subject}/versions"
    return requests.post(url, json={"schema": json.dumps(kind)}, timeout=60).json().get("id")


def schema(cluster, node, number):
    return requests.get(f"http://{cluster.address(node, 3)}/schemas/ids/{number}", timeout=60).json().get("schema")


@pytest.mark.rotating
def test_the_registry_reads_anew_after_an_unclean_election(cluster):
    settings = ["cleanup.policy=compact", "min.insync.replicas=1", "unclean.leader.election.enable=true"]
    cluster.run("topic", "create", "_schemas", "--partitions", 1, "--replication-factor", 1, *(f"--config={each}" for each in settings))
    cluster.run("reassignment", "start", "_schemas-0=1,2")

    def partition():
        return json.loads(cluster.run("topic", "describe", "_schemas", "--json"))[0]["partitions"][0]

    until("nodes 1 and 2 have the topic", lambda: sorted(partition()["replicas"]) == sorted(partition()["isr"]) == [1, 2])
    assert until("a registration", lambda: register(cluster, 3, "kept", "int")) == 1
    cluster.stop(2)
    assert until("a registration", lambda: register(cluster, 3, "lost", "long")) == 2
    cluster.kill(1)
    cluster.start(2)
    until("node 2 leads", lambda: partition()["leader"] == 2)
    until("node 3 has forgotten the lost schema", lambda: schema(cluster, 3, 2) is None)
    assert until("a registration", lambda: register(cluster, 3, "new", "string")) == 3
