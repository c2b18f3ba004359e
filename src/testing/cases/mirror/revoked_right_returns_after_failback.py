"""A right that was revoked must stay revoked after a fail-over and a fail-back.

The standby is promoted, and the former source becomes its mirror with `reverse`. The operator revokes a user's Write ACL at the
cluster that is now in use. After the applications have moved back, that user must still be refused: a mirror copies ACLs, and
the manual calls the reversed one an ordinary mirror. With --control, the ACL is granted only after the reversal.
"""

import os
import time
from confluent_kafka import Producer
from three_nodes import BINARY, CONTROL, Cluster, finish, run, wait_for

PORT = int(os.environ.pop("PORT", 22300))
ONE = ["default.replication.factor=1", "min.insync.replicas=1", "coreline.cores=1", "coreline.journal.preallocate=off"]


def secured(port, cluster_id):
    """The operator uses the first listener, as a super user. The user `shop` logs in at port + 3."""
    listeners = f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1},APPS://127.0.0.1:{port + 3}"
    cluster = Cluster(
        port,
        *ONE,
        f"listeners={listeners}",
        f"advertised.listeners={listeners}",
        "sasl.enabled.mechanisms=PLAIN",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SASL_PLAINTEXT",
        'listener.name.apps.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_shop="secret";',
        "super.users=User:ANONYMOUS",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        count=1,
    )
    cluster.cluster_id = cluster_id
    return cluster


def shop_may_write(cluster):
    errors = []
    producer = Producer(
        {
            **cluster.client(
                security_protocol="SASL_PLAINTEXT", sasl_mechanism="PLAIN", sasl_username="shop", sasl_password="secret", message_timeout_ms=15000
            ),
            "bootstrap.servers": f"127.0.0.1:{cluster.port(1) + 3}",
        }
    )
    producer.produce("orders", b"order", partition=0, on_delivery=lambda error, _: errors.append(error))
    producer.flush(20)
    return any(error is None for error in errors)


def acl(cluster, *words):
    run(
        BINARY,
        "acl",
        *words,
        "--allow-principal",
        "User:shop",
        "--operation",
        "Write",
        "--topic",
        "orders",
        "--bootstrap-server",
        f"127.0.0.1:{cluster.port(1)}",
    )


with secured(PORT, "b2xkLWNsdXN0ZXItMDAwMQ") as old, secured(PORT + 5, "bmV3LWNsdXN0ZXItMDAwMQ") as new:
    old.begin(), new.begin()
    old.create("orders", [[1]])
    if not CONTROL:
        acl(old, "add")
    new.command(1, "mirror", "create", "standby", "--from", f"127.0.0.1:{PORT}")
    new.command(1, "mirror", "promote", "standby", timeout=90)
    old.command(1, "mirror", "reverse", "back", "--from", f"127.0.0.1:{PORT + 5}", timeout=90)
    if CONTROL:
        acl(new, "add")
    assert wait_for(lambda: shop_may_write(new), 20), "the user never had the right"
    time.sleep(18)
    acl(new, "remove")
    assert wait_for(lambda: not shop_may_write(new), 20), "the right was not revoked"
    time.sleep(18)
    said = old.command(1, "mirror", "promote", "back", timeout=90)["messages"]
    writes = shop_may_write(old)
finish(not writes, f"after the fail-back the revoked user {'writes again' if writes else 'is refused'}; promote said {said}")
