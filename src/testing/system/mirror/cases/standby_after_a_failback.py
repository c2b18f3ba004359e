"""A standby that leaves out scratch topics fails over and back once. It must then follow the primary's registry again.

With --control the mirrors have no exclusion.
"""

from system.mirror.registries import ask, clusters, mirrored, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

primary, standby = clusters(2)
FILTER = [] if CONTROL else ["--exclude-topics", "tmp.*"]


def view(c):
    return ask(c, "GET", "subjects/orders-value/versions").json(), ask(c, "GET", "config/orders-value").json()


with primary, standby:
    primary.begin(), standby.begin(), topics(primary, "orders")
    ask(primary, "PUT", "config/orders-value", {"compatibility": "NONE"}).raise_for_status()
    register(primary, "orders-value", "Good"), register(primary, "orders-value", "Bad")
    standby.run("mirror", "create", "dr", "--from", primary.servers, *FILTER), mirrored(standby, "dr", "orders", "_schemas")
    standby.run("mirror", "promote", "dr")
    primary.run("mirror", "reverse", "back", "--from", standby.servers, *FILTER), mirrored(primary, "back", "orders")
    primary.run("mirror", "promote", "back")
    standby.run("mirror", "reverse", "again", "--from", primary.servers, *FILTER), mirrored(standby, "again", "orders")
    ask(primary, "DELETE", "subjects/orders-value/versions/2").raise_for_status()
    ask(primary, "PUT", "config/orders-value", {"compatibility": "FULL"}).raise_for_status()
    resolves(standby, Later=register(primary, "later-value", "Later"))
    says(standby, 0, "", "status"), says(standby, 0, "", "mirror", "verify", "again")
    there, here = view(primary), view(standby)
finish(there == here, f"the primary has {there}, the standby {here}; status and verify succeed")
