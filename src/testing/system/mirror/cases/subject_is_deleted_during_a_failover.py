"""A subject is deleted during a failover, and set up again after the fail-back. The standby must follow that.

With --control it is not deleted.
"""

from system.mirror.registries import ask, clusters, mirrored, purge, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

primary, standby = clusters(2)
FILTER = ["--exclude-topics", "tmp.*"]
with primary, standby:
    primary.begin(), standby.begin(), topics(primary, "orders")
    register(primary, "orders-value", "Order")
    standby.run("mirror", "create", "dr", "--from", primary.servers, *FILTER), mirrored(standby, "dr", "orders", "_schemas")
    standby.run("mirror", "promote", "dr")
    primary.run("mirror", "reverse", "back", "--from", standby.servers, *FILTER), mirrored(primary, "back", "orders")
    if not CONTROL:
        purge(standby, "orders-value")
    primary.run("mirror", "promote", "back")
    standby.run("mirror", "reverse", "again", "--from", primary.servers, *FILTER), mirrored(standby, "again", "orders")
    register(primary, "orders-value", "Order")
    ask(primary, "PUT", "config/orders-value", {"compatibility": "FULL"}).raise_for_status()
    resolves(standby, Later=register(primary, "later-value", "Later")), says(standby, 0, "", "status")
    there, here = (ask(c, "GET", "config/orders-value").json() for c in (primary, standby))
finish(there == here, f"the primary has {there}, the standby {here}")
