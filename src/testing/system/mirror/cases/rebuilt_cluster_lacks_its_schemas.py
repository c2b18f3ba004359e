"""A migrated cluster is lost, and built again from its standby with its former cluster id. Its own schemas must come back, too.

With --control it gets a new cluster id.
"""

from system.mirror.registries import clusters, mirrored, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new, standby, rebuilt = clusters(4)
if not CONTROL:
    rebuilt.cluster_id = new.cluster_id
with old, new, standby, rebuilt:
    old.begin(), new.begin(), topics(old, "orders")
    ids = {"Order": register(old, "orders-value", "Order")}
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "orders", "_schemas")
    ids["Record"] = register(new, "shop.Record", "Record")
    new.run("mirror", "promote", "old"), old.stop(1), standby.begin()
    standby.run("mirror", "create", "dr", "--from", new.servers), mirrored(standby, "dr", "orders", "_schemas")
    resolves(standby, **ids), new.stop(1)
    standby.run("mirror", "promote", "dr", "--force"), rebuilt.begin()
    rebuilt.run("mirror", "create", "back", "--from", standby.servers), mirrored(rebuilt, "back", "orders", "_schemas")
    says(rebuilt, 0, "", "status"), says(rebuilt, 0, "", "mirror", "verify", "back")
    resolves(rebuilt, **ids)
    rebuilt.run("mirror", "promote", "back")
    resolves(rebuilt, **ids, Later=register(rebuilt, "later", "Later"))
finish(True, f"{ids} resolve")
