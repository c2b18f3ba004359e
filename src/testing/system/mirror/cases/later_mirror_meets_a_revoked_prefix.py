"""The only mirror is promoted with all ACLs, and the source then revokes a prefix. A later mirror copies a new topic under that prefix.

Expected: the ACL is gone when the command that creates the topic ends. With --control, the first mirror is not promoted.
"""

from system.mirror.move_steps import fill, holds, must, right
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

RIGHT = ["guest", "Read", "topic", "hr.", "--resource-pattern-type", "prefixed"]
old, new = pair(*AUTH)
with old, new:
    old.begin(90), new.begin(90), fill(old, "orders"), right(old, "add", *RIGHT)
    must(new, "create", "orders", "--from", old.address(1), "--topics", "orders")
    if not CONTROL:
        must(new, "promote", "orders")
    had = holds(new, "guest", "hr.")
    right(old, "remove", *RIGHT), fill(old, "hr.pay")
    must(new, "create", "hr", "--from", old.address(1), "--topics", "hr[.].*")
    found = {"it was copied": had, "the topic is here": "hr.pay" in new.run("topic", "list"), "it is gone": not holds(new, "guest", "hr.")}
finish(all(found.values()), str(found))
