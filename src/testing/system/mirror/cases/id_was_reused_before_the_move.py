"""Long before the mirror, the source's registry was emptied and filled by an import. A move must not change what its ids mean.

With --control the registry was empty before the import.
"""

from system.mirror.registries import ask, clusters, mirrored, purge, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)
with old, new:
    old.begin(), new.begin(), topics(old, "orders")
    if not CONTROL:
        register(old, "trial", "Trial"), purge(old, "trial")
    ask(old, "PUT", "mode", {"mode": "IMPORT"}).raise_for_status()
    register(old, "orders-value", "Order", id=1, version=1)
    ask(old, "PUT", "mode", {"mode": "READWRITE"}).raise_for_status()
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "orders", "_schemas")
    resolves(new, Order=1)
    new.run("mirror", "promote", "old", "--topic", "orders")
    resolves(new, Order=1), says(new, 0, "", "status")
    new.stop(1), new.start(1), resolves(new, Order=1)
    subjects = ask(new, "GET", "subjects?deleted=true").json()
finish(subjects == ["orders-value"], f"the subjects are {subjects}")
