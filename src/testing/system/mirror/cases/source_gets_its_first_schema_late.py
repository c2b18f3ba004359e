"""A schema that is registered here before the source has any must not take an id that the source assigns later.

With --control the source registers first.
"""

from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair


def register(cluster, subject, schema):
    cluster.run("schema", "register", subject, "-", input=schema)
    return cluster.command(1, "schema", "show", subject)["id"]


def ids():
    return {each["subject"]: each["id"] for each in new.command(1, "schema", "list")}


old, new = pair()
with old, new:
    old.begin(), new.begin(), old.create("orders", [[1]])
    new.run("mirror", "create", "old", "--from", old.servers)
    steps = [(new, "here", '"int"'), (old, "there", '"long"')]
    expected = {subject: register(cluster, subject, schema) for cluster, subject, schema in steps[:: -1 if CONTROL else 1]}
    is_right = wait_for(lambda: ids() == expected, 40) and len(set(expected.values())) == 2
    finish(is_right, f"registered {expected}, and the new cluster has {ids()}")
