"""Wherever an id has two schemas, or the registry cannot read its topics, `status` must fail, and its remedy must help.

With --control the clusters never disagree.
"""

from system.mirror.registries import ask, clusters, mirrored, purge, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)


def is_refused(text):
    for words in ["status"], ["mirror", "verify", "old"], ["mirror", "promote", "old"]:
        says(new, 1, text, *words)


with old, new:
    old.begin(), new.begin(), topics(old, "orders")
    there = register(old, "orders-value", "There")
    if not CONTROL:
        register(new, "trial-value", "Trial")
    new.run("mirror", "create", "old", "--from", old.servers)
    if not CONTROL:
        is_refused("this cluster has another _schemas")
        new.run("topic", "delete", "_schemas", "--force")
    mirrored(new, "old", "_schemas")
    here = register(new, "here-value", "Here")
    if not CONTROL:
        ask(old, "PUT", "mode/imported", {"mode": "IMPORT"}).raise_for_status()
        register(old, "imported", "Imported", id=here, version=1)
        says(new, 1, "belongs to another schema", "mirror", "verify", "old"), is_refused("belongs to another schema")
        purge(old, "imported")
    resolves(new, There=there, Here=here), says(new, 0, "", "status")
    if not CONTROL:
        old.run("topic", "alter", "_schemas", "--partitions", 2)
        says(old, 1, "_schemas has 2 partitions", "status")
finish(True, "each conflict is reported until it is resolved")
