"""The source revokes a prefix during a rehearsal. Once the move is forgotten, no part of that right may be left here.

With --control, it is revoked after the rehearsal.
"""

from system.mirror.move_steps import await_round, fill, holds, must, right
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair


def prefix(verb):
    right(old, verb, "shop", "All", "topic", "t-", "--resource-pattern-type", "prefixed")


old, new = pair(*AUTH)
with old, new:
    old.begin(), new.begin(), fill(old, "t-orders"), fill(old, "t-bills"), prefix("add")
    must(new, "create", "m", "--from", old.address(1)), must(new, "promote", "m", "--topic", "t-orders")
    CONTROL or prefix("remove")
    await_round(old, new), await_round(old, new, "again")
    is_kept = holds(new, "shop", "t-" if CONTROL else "t-orders")
    must(new, "alter", "m", "--forget-topic", "t-orders"), new.run("topic", "delete", "t-orders")
    CONTROL and prefix("remove")
    await_round(old, new, "later")
    is_left = "User:shop" in new.run("acl", "list")
finish(is_kept and not is_left, f"the moved application had its right: {is_kept}; it is left after the rehearsal: {is_left}")
