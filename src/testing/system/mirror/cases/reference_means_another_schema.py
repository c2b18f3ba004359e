"""A moved application keeps the version that it references. The source replaces that version, and another application references it.

Its id then has another meaning here, so status must fail. With --control the source adds a version instead, and status must succeed.
"""

import json

from system.mirror.registries import ask, clusters, mirrored, purge, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)


def register_with(subject, name, version):
    text = json.dumps({"type": "record", "name": name, "fields": [{"name": "price", "type": "Money"}]})
    return register(old, subject, name, schema=text, references=[{"name": "Money", "subject": "money", "version": version}])


def money(kind):
    register(old, "money", "Money", schema=json.dumps({"type": "record", "name": "Money", "fields": [{"name": "amount", "type": kind}]}))


with old, new:
    old.begin(), new.begin(), topics(old, "moves", "stays")
    ask(old, "PUT", "config", {"compatibility": "NONE"}).raise_for_status()
    money("long"), register_with("moves-value", "Moves", 1)
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "moves", "stays", "_schemas")
    new.run("mirror", "promote", "old", "--topic", "moves")
    purge(old, "moves-value")
    if not CONTROL:
        purge(old, "money")
    money("string")
    resolves(new, Stays=register_with("stays-value", "Stays", 2 if CONTROL else 1))
    if not CONTROL:
        says(new, 1, "money", "status"), says(new, 1, "money", "mirror", "promote", "old", "--topic", "stays")
        purge(old, "stays-value"), money("bytes")
        resolves(new, Stays=register_with("stays-value", "Stays", 2))
    says(new, 0, "", "status")
    there, here = (ask(c, "GET", "subjects/money/versions/2").json()["schema"] for c in (old, new))
finish(there == here, f"the reference means {there} at the source, and {here} here")
