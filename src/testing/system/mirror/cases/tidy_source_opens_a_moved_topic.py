"""With allow.everyone.if.no.acl.found, a moved topic must stay closed when the source removes its last ACL.

A super user writes `salaries`, and `shop` reads it and another topic. With --control, the ACL stays.
"""

from system.mirror.move_steps import await_round, fill, must, reads, right, with_logins
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

old, new = pair(*AUTH, "allow.everyone.if.no.acl.found=true")
with old, with_logins(new):
    old.begin(), new.begin(), fill(old, "salaries"), fill(old, "orders")
    right(old, "add", "shop", "Read", "topic", "salaries"), right(old, "add", "shop", "Read", "topic", "orders")
    must(new, "create", "m", "--from", old.address(1)), must(new, "promote", "m", "--topic", "salaries")
    before = reads(new, "intern", "salaries")
    old.run("topic", "delete", "salaries"), CONTROL or right(old, "remove", "shop", "Read", "topic", "salaries")
    await_round(old, new), await_round(old, new, "later")
    after = reads(new, "intern", "salaries")
finish(before == after == 0, f"an outsider reads {before} records before the source is tidied, and {after} afterwards")
