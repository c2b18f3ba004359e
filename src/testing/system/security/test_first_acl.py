"""The first ACL of a cluster in which a running broker has no authorizer."""

import pytest

from harness.nodes import SMALL_MEMORY, Cluster, Failure, run

KEY = "authorizer.class.name"
SETTINGS = (SMALL_MEMORY, "coreline.cores=1", "coreline.journal.preallocate=off")
ACLS = (f"{KEY}=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
DENIAL = ("acl", "add", "--deny-principal", "User:bob", "--operation", "Read", "--topic", "salaries")


@pytest.mark.rotating
def test_the_first_acl_is_refused_or_stops_a_broker_without_an_authorizer(home, binary):
    with Cluster(home, *SETTINGS, *ACLS, controllers=(1,), brokers=(1, 2)) as cluster:
        cluster.format(1, 2)
        cluster.start(1, 2)
        cluster.stop(2)
        cluster[2].configure({KEY: None})
        cluster.start(2)
        with pytest.raises(Failure, match="Broker 2 has no authorizer"):
            cluster[1].run(*DENIAL)
        cluster.check_running()
        # The controller listener asks no broker.
        run("kafka-acls", "--add", *DENIAL[2:], "--bootstrap-controller", cluster.address(1, 1))
        assert cluster[2].wait() == 2 and f"lacks {KEY}" in cluster[2].output()
