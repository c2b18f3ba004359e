"""The source purges a subject that a moved application uses, and assigns its id again by an import.

The id must keep its schema, and `status` must fail until the import is deleted. With --control the source takes another id.
"""

from system.mirror.registries import ask, clusters, mirrored, purge, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)
with old, new:
    old.begin(), new.begin(), topics(old, "moves", "stays")
    id = register(old, "moves-shop.Order", "Order")
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "moves", "_schemas")
    new.run("mirror", "promote", "old", "--topic", "moves")
    assert register(new, "moves-shop.Order", "Order") == id
    purge(old, "moves-shop.Order"), ask(old, "PUT", "mode/stays-value", {"mode": "IMPORT"})
    register(old, "stays-value", "Other", id=id + CONTROL, version=1)
    resolves(new, Last=register(old, "last", "Last"), Order=id)
    if not CONTROL:
        says(new, 1, "belongs to another schema", "status"), purge(old, "stays-value")
    says(new, 0, "", "status"), resolves(new, Order=id)
finish(True, "the id keeps its schema")
