"""A cluster to which an application has moved gets a plain standby, without filters. What changes there during a failover must return.

With --control the cluster was migrated in one step.
"""

from system.mirror.registries import ask, clusters, mirrored, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new, standby = clusters(3)


def view(c):
    return ask(c, "GET", "subjects/orders-value/versions").json(), ask(c, "GET", "config/orders-value").json()


with old, new, standby:
    old.begin(), new.begin(), standby.begin(), topics(old, "orders")
    ask(old, "PUT", "config/orders-value", {"compatibility": "NONE"}).raise_for_status()
    register(old, "orders-value", "Good"), register(old, "orders-value", "Bad")
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "orders", "_schemas")
    if not CONTROL:
        new.run("mirror", "promote", "old", "--topic", "orders")
    new.run("mirror", "promote", "old"), new.run("mirror", "delete", "old"), old.stop(1)
    standby.run("mirror", "create", "dr", "--from", new.servers), mirrored(standby, "dr", "orders", "_schemas")
    standby.run("mirror", "promote", "dr")
    new.run("mirror", "reverse", "back", "--from", standby.servers)
    ask(standby, "DELETE", "subjects/orders-value/versions/2").raise_for_status()
    ask(standby, "PUT", "config/orders-value", {"compatibility": "FULL"}).raise_for_status()
    resolves(new, Later=register(standby, "later-value", "Later"))
    says(new, 0, "", "status"), says(new, 0, "", "mirror", "verify", "back")
    new.run("mirror", "promote", "back")
    there, here = view(standby), view(new)
finish(there == here, f"before the fail-back {there}, after it {here}; status and verify succeed")
