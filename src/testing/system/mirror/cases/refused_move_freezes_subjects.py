"""A move is refused for a misspelt user. The application stays at the source and changes its subject, which a later move must find.

With --control there is no first attempt.
"""

from system.mirror.registries import ask, clusters, mirrored, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)


def view(c):
    return ask(c, "GET", "subjects/orders-value/versions").json(), ask(c, "GET", "config/orders-value").json()


with old, new:
    old.begin(), new.begin(), topics(old, "orders")
    ask(old, "PUT", "config/orders-value", {"compatibility": "NONE"}).raise_for_status()
    register(old, "orders-value", "Good"), register(old, "orders-value", "Bad")
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "orders", "_schemas")
    if not CONTROL:
        says(new, 1, "misspelt", "mirror", "promote", "old", "--topic", "orders", "--user", "misspelt")
    ask(old, "DELETE", "subjects/orders-value/versions/2").raise_for_status()
    ask(old, "PUT", "config/orders-value", {"compatibility": "FULL"}).raise_for_status()
    resolves(new, Later=register(old, "later-value", "Later"))
    new.run("mirror", "promote", "old", "--topic", "orders")
    there, here = view(old), view(new)
finish(there == here, f"the source has {there}, this cluster {here}")
