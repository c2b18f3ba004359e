"""The first startups of a cluster, on real nodes."""

import json
import re
import shutil
import signal
from pathlib import Path

import pytest

from harness.nodes import BINARY, Cluster, attempt, until

SMALL = ["coreline.cores=1", "coreline.journal.bytes=16777216", "coreline.journal.preallocate=off"]


@pytest.mark.rotating
def test_the_first_broker_of_dedicated_controllers_does_not_choose_the_store_alone(home, binary):
    with Cluster(home, *SMALL, "remote.log.manager.task.interval.ms=500", controllers=(1, 2, 3), brokers=(4, 5, 6)) as cluster:
        for n, store in (4, "unmounted"), (5, "bucket"), (6, "bucket"):
            (home / store).mkdir(exist_ok=True)
            cluster[n].configure(f"coreline.remote.storage.url=file://{home / store}")
        cluster.format(*cluster.ids)
        cluster.start(1, 2, 3, 4)
        until("broker 4 has tried its store", lambda: "seen by only 1 of 3 brokers" in cluster[4].output(), 60)
        cluster.start(5, 6)

        def elsewhere():
            status = json.loads(attempt(BINARY, "status", "--json", "--bootstrap-server", cluster.servers).stdout)
            return {job["broker"] for job in status["stuck_jobs"] if "does not see the cluster's object store" in job["message"]}

        assert until("a broker is reported", elsewhere, 60, 1) == {4}


@pytest.mark.rotating
def test_a_dedicated_controller_without_the_authorizer_is_refused(home, binary):
    key = "authorizer.class.name"
    secured = [f"{key}=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"]
    with Cluster(home, *SMALL, *secured, controllers=(1,), brokers=(2,)) as cluster:
        cluster.format(1, 2)
        cluster.start(1, 2)
        cluster.run("acl", "add", "--allow-principal", "User:alice", "--operation", "Read", "--topic", "salaries")
        cluster.stop(1)
        cluster[1].configure({key: None})
        cluster[1].spawn()
        assert cluster[1].wait() == 2 and f"lacks {key}" in cluster[1].output()


def test_a_certificate_that_other_nodes_would_reject_is_refused(home, binary):
    keys = Path(__file__).parents[3] / "security/key_store/testdata"
    stores = {"ssl.keystore.type": "PEM", "ssl.keystore.location": keys / "sec1-server-only.pem", "ssl.truststore.type": "PEM"}
    mutual = [f"ssl.truststore.location={keys}/ca.pem", "ssl.client.auth=required", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL"]
    with Cluster(home, *SMALL, stores, *mutual) as cluster:
        cluster.format(1)
        cluster.spawn(1)
        assert cluster[1].wait() == 2 and "lacks clientAuth" in cluster[1].output()


def test_a_node_leaves_no_zombies(node):
    ignored = re.search(r"SigIgn:\s+(\w+)", Path(f"/proc/{node.pid}/status").read_text())[1]
    assert int(ignored, 16) >> (signal.SIGCHLD - 1) & 1


@pytest.mark.rotating
def test_a_replacement_that_starts_alone_inherits_the_retention_later(home, binary):
    with Cluster(home, *SMALL, controllers=(1,), brokers=(2, 3)) as cluster:
        cluster[2].configure("log.retention.hours=-1")
        cluster.format(*cluster.ids)
        cluster.start(*cluster.ids)
        cluster.run("topic", "create", "orders")
        for n in 2, 3:
            cluster.stop(n)
        shutil.rmtree(cluster[3].data)
        cluster.format(3)
        cluster.start(3)
        cluster.stop(3)
        cluster.start(3)
        cluster.start(2)
        inherited = cluster[3].data / "cluster-defaults.properties"
        until("broker 3 has the retention", lambda: inherited.exists() and "log.retention.ms=-1" in inherited.read_text(), 60)
