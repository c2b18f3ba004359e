#!/usr/bin/env python3
"""`copy-back` of migration.md copies each record once, and lets the group skip none, whatever happens between two attempts.

One attempt is interrupted, another producer writes to the source, a late record arrives here, and the application later moves and
is rolled back again.
"""

from system.mirror import rollback
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

old, new = Cluster(*ONE, count=1), Cluster(*ONE, count=1)
new.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"


def write(cluster, *values):
    cluster.run("produce", "events", "-H", "h=1", "-H", "h=2", input="".join(f"{value}\n" for value in values))


def read(cluster, *flags):
    return cluster.run("consume", "events", "--exit", *flags).split()


def copy():
    return rollback.copy(new, "events", "g")


def move(*values):
    """Promotes the topic, writes the values here, and lets the group read up to the second one."""
    until("it is mirrored", lambda: "events" in new.run("topic", "list").split(), 60)
    new.run("mirror", "promote", "old", "--topic", "events")
    write(new, *values)
    new.run("group", "reset", "g", "--topic", "events", "--to-latest", "--execute")
    new.run("group", "reset", "g", "--topic", "events", f"--shift-by={2 - len(values)}", "--execute")


with old, new:
    old.begin(), new.begin()
    old.create("stays", [[1]]), old.create("events", [[1]]), write(old, "k1")
    new.run("mirror", "create", "old", "--from", old.servers)
    move("a1", "a2", "a2", "a3")
    codes, expected, unread = [0], ["k1", "a1", "a2", "a2", "a3"], ["a2", "a3"]
    if not CONTROL:
        rollback.interrupt(old, new, "events", 1)
        write(old, "x1", "x2")
        codes.append(copy()), write(new, "late")
        expected, unread = ["k1", "a1", "x1", "x2", "a2", "a2", "a3", "late"], ["x1", "x2", "a2", "a2", "a3", "late"]
    codes.append(copy())
    first = read(old), read(old, "--group", "g")

    new.run("mirror", "alter", "old", "--forget-topic", "events"), new.run("group", "delete", "g"), new.run("topic", "delete", "events")
    move("b1", "b2")
    codes.append(copy())
    second = read(old), read(old, "--group", "g", "--dry-run")
    is_same = read(old, "--headers") == read(new, "--headers")
finish(
    not any(codes) and first == (expected, unread) and second == ([*expected, "b1", "b2"], []) and is_same,
    f"the source has {first[0]}, and the group reads {first[1]}; after a second rollback, {second[0][len(expected) :]} more, and it reads {second[1]}",
)
