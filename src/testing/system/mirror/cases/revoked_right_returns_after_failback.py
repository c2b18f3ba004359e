"""A right that was revoked must stay revoked after a fail-over and a fail-back.

The standby is promoted, and the former source becomes its mirror with `reverse`. The operator revokes a user's Write ACL at the
cluster that is now in use. After the applications have moved back, that user must still be refused: a mirror copies ACLs, and
the manual calls the reversed one an ordinary mirror. With --control, the ACL is granted only after the reversal.
"""

import time
from confluent_kafka import Producer
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, acl, pair


def secured(cluster):
    """The operator uses the first listener, as a super user. The user `shop` logs in at the last one."""
    cluster.configure(
        f"listeners=PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.address(1, 1)},APPS://{cluster.address(1, 3)}",
        "sasl.enabled.mechanisms=PLAIN",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SASL_PLAINTEXT",
        'listener.name.apps.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_shop="secret";',
    )
    return cluster


def shop_may_write(cluster):
    errors = []
    producer = Producer(
        {
            **cluster.client(
                security_protocol="SASL_PLAINTEXT", sasl_mechanism="PLAIN", sasl_username="shop", sasl_password="secret", message_timeout_ms=15000
            ),
            "bootstrap.servers": cluster.address(1, 3),
        }
    )
    producer.produce("orders", b"order", partition=0, on_delivery=lambda error, _: errors.append(error))
    producer.flush(20)
    return any(error is None for error in errors)


old, new = map(secured, pair(*AUTH))
with old, new:
    old.begin(), new.begin()
    old.create("orders", [[1]])
    if not CONTROL:
        acl(old, "add")
    new.command(1, "mirror", "create", "standby", "--from", old.address(1))
    new.command(1, "mirror", "promote", "standby", timeout=90)
    old.command(1, "mirror", "reverse", "back", "--from", new.address(1), timeout=90)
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
