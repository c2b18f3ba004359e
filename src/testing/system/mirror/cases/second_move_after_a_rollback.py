"""An application moves, is rolled back by migration.md, changes its subject at the source, and moves again. It must find its subject as it left it.

With --control there is no first move.
"""

from system.mirror.registries import ask, clusters, mirrored, purge, register, resolves, says, schema, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)


def view(c):
    latest = ask(c, "GET", "subjects/events-value/versions/latest").json()
    return latest["id"], ask(c, "GET", "config/events-value").json(), ask(c, "POST", "subjects/events-value", {"schema": schema("Second")}).status_code


with old, new:
    old.begin(), new.begin(), topics(old, "events", "stays")
    register(old, "events-value", "First")
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "events", "_schemas")
    if not CONTROL:
        new.run("mirror", "promote", "old", "--topic", "events")
        new.run("mirror", "alter", "old", "--forget-topic", "events"), new.run("topic", "delete", "events")
        mirrored(new, "old", "events")
    purge(old, "events-value")
    ask(old, "PUT", "config/events-value", {"compatibility": "FULL"}).raise_for_status()
    resolves(new, Second=register(old, "events-value", "Second"))
    says(new, 0, "", "status"), says(new, 0, "", "mirror", "verify", "old")
    new.run("mirror", "promote", "old", "--topic", "events")
    there, here = view(old), view(new)
    again = ask(new, "POST", "subjects/events-value/versions", {"schema": schema("Second")})
finish(
    there == here and again.ok, f"(latest id, config, lookup) at the source {there}, here {here}; its serializer gets {again.status_code} {again.text[:150]}"
)
