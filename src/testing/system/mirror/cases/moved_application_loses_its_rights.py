"""An application that has moved must keep its rights when they are withdrawn at the old cluster, and nothing of it may return.

`orders` is promoted, `other` is still mirrored. The operator then removes both applications' ACLs at the old cluster, and denies
the moved one there, so that no forgotten instance can write. With --control, the moved application's ACLs there stay as they are.
"""

# tests: quick

from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, acl, has, pair

old, new = pair(*AUTH)
with old, new:
    old.begin(), new.begin()
    for topic in "orders", "scratch", "other":
        old.create(topic, [[1]])
    acl(old, "add"), acl(old, "add", "retired"), acl(old, "add", "stays", "other")
    old.run("quota", "set", "--user", "shop", "producer_byte_rate=1000000")
    new.command(1, "mirror", "create", "move", "--from", old.address(1))
    new.command(1, "mirror", "promote", "move", "--topic", "orders", "--topic", "scratch", timeout=90)
    assert has(new) and has(new, "stays") and "shop" in new.run("quota", "list"), "the ACLs and the quota were not copied"
    acl(new, "remove", "retired"), new.run("topic", "delete", "scratch")
    if not CONTROL:
        acl(old, "remove"), old.run("quota", "delete", "--user", "shop")
        old.run("acl", "add", "--deny-principal", "User:shop", "--operation", "Write", "--topic", "*")
    acl(old, "remove", "stays", "other")
    until("the other application's revocation arrives", lambda: not has(new, "stays"), 40)
    if not CONTROL:
        until("the denial is named", lambda: "denies" in str(new.command(1, "mirror", "describe", "move")["problems"]), 20)
    found = {
        "keeps its ACL": has(new) and "deny" not in new.run("acl", "list").lower(),
        "keeps its quota": "shop" in new.run("quota", "list"),
        "a deleted ACL stays away": not has(new, "retired"),
        "a deleted topic stays away": "scratch" not in new.run("topic", "list"),
        "describe shows it": "Moved:     topics orders, scratch; users User:retired, User:shop" in new.run("mirror", "describe", "move"),
    }
finish(all(found.values()), str(found))
