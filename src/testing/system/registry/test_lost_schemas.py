"""Schema ids whose records are gone: none is returned to a producer, or given to another schema."""

import json
import re

import pytest
import requests

from harness.nodes import BINARY, attempt, until


def address(node):
    return re.findall(r" http=(\S+)", node.output())[-1]


def register(cluster, node, subject, kind):
    url = f"http://{address(cluster[node])}/subjects/{subject}/versions"
    return requests.post(url, json={"schema": json.dumps(kind)}, timeout=60).json().get("id")


def status_of_id(cluster, node, number):
    return requests.get(f"http://{address(cluster[node])}/schemas/ids/{number}", timeout=60).status_code


@pytest.mark.rotating
@pytest.mark.settings("coreline.http.listener=127.0.0.1:0")
def test_the_registry_reads_anew_after_an_unclean_election(cluster):
    settings = ["cleanup.policy=compact", "min.insync.replicas=1"]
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
    elect = ("kafka-leader-election", "--bootstrap-server", cluster.address(3), "--election-type", "unclean", "--topic", "_schemas", "--partition", 0)
    until("node 2 leads", lambda: attempt(*elect).returncode == 0 and partition()["leader"] == 2)
    until("node 3 has forgotten the lost schema", lambda: status_of_id(cluster, 3, 2) == 404)
    # The command has a registry of its own, which has never seen the lost id, like a node after a restart.
    words = ("schema", "register", "new", "-", "--json", "--bootstrap-server", cluster.address(3))
    assert json.loads(until("a registration", lambda: attempt(BINARY, *words, input='"string"').stdout))["id"] == 1002
    assert until("a registration", lambda: register(cluster, 3, "next", "double")) == 1003
