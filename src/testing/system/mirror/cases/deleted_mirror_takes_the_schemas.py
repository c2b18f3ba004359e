"""One application has moved, and the mirror of the others is deleted with its topics. The ids in the moved records must still resolve.

A later mirror must continue the schemas. The application names its subjects after its records, or with --control after its topic.
"""

from system.mirror.registries import ask, clusters, mirrored, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)
with old, new:
    old.begin(), new.begin(), topics(old, "moves", "stays")
    id = register(old, "moves-value" if CONTROL else "shop.Order", "Order")
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "moves", "stays", "_schemas")
    new.run("mirror", "promote", "old", "--topic", "moves")
    new.run("mirror", "delete", "old", "--delete-topics")
    new.stop(1), new.start(1)
    found = ask(new, "GET", f"schemas/ids/{id}")
    later = register(old, "stays-value", "Later")
    new.run("mirror", "create", "again", "--from", old.servers), mirrored(new, "again", "stays", "_schemas")
    resolves(new, Later=later), says(new, 0, "", "status"), says(new, 0, "", "mirror", "verify", "again")
finish(found.ok, f"the id in the moved records: {found.status_code} {found.text}")
