"""Deleting a protected topic at the source, together with its ACL, must not open its copy. Neither must a new topic of that name.

Both clusters have allow.everyone.if.no.acl.found, and only `shop` may read `salaries`. With --denial, that setting is off, and the
ACL is a denial within an allowed prefix. With --control, the ACLs stay as they are at the source.
"""

# tests: rotating; rotating --denial

import sys

from system.mirror.move_steps import await_round, fill, holds, must, reads, right, with_logins
from system.mirror.registries import says
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

DENIAL = "--denial" in sys.argv
USER, HOW = ("intern", "deny") if DENIAL else ("shop", "allow")
old, new = pair(*AUTH, f"allow.everyone.if.no.acl.found={str(not DENIAL).lower()}")
with old, with_logins(new):
    old.begin(90), new.begin(90), fill(old, "salaries"), right(old, "add", USER, "Read", "topic", "salaries", how=HOW)
    if DENIAL:
        right(old, "add", "intern", "Read", "topic", "s", "--resource-pattern-type", "prefixed")
    must(new, "create", "m", "--from", old.address(1))
    until("the topic is copied", lambda: new.readable("salaries") == 100, 60)
    old.run("topic", "delete", "salaries")
    if not CONTROL:
        right(old, "remove", USER, "Read", "topic", "salaries", how=HOW)
    await_round(old, new)
    found = {"closed after the deletion": reads(new, "intern", "salaries") == 0}
    if not CONTROL:
        fill(old, "salaries"), right(old, "add", "intern", "Read", "topic", "salaries"), await_round(old, new, "later")
        found["closed beside a new topic"] = reads(new, "intern", "salaries") == 0
        says(new, 0, "no longer lists: User:intern READ on topic salaries", "mirror", "describe", "m")
        new.run("topic", "delete", "salaries")
        until("the new topic is open to its reader", lambda: reads(new, "intern", "salaries") == 100, 90, 1)
        found["no placeholder is left"] = not holds(new, "coreline-mirror-placeholder", "salaries")
finish(all(found.values()), str(found))
