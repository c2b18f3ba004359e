"""The mirror that copies `_schemas` is paused, and lacks the schema of an application in another mirror. The move must wait for it.

With --control the schema has arrived, and the paused mirror must not block the move.
"""

from system.mirror.registries import ask, clusters, mirrored, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)
with old, new:
    old.begin(), new.begin(), topics(old, "shop", "billing"), register(old, "shop-value", "Shop")
    for name in "shop", "billing":
        new.run("mirror", "create", name, "--from", old.servers, "--topics", name), mirrored(new, name, name)
    if CONTROL:
        resolves(new, Bill=(id := register(old, "billing-value", "Bill")))
    new.run("mirror", "pause", "shop")
    if not CONTROL:
        id = register(old, "billing-value", "Bill")
        says(new, 1, "_schemas lacks schemas", "mirror", "promote", "billing", "--topic", "billing", "--timeout", "5")
        new.run("mirror", "resume", "shop")
    new.run("mirror", "promote", "billing", "--topic", "billing")
    found = ask(new, "GET", f"schemas/ids/{id}")
finish(found.ok, f"after the move, its schema gets {found.status_code}")
