"""Only the standby has allow.everyone.if.no.acl.found. A topic without ACLs is closed at the source, and must be closed here.

With --deleted, both clusters have that setting, and the source removes a topic's last ACL a while before it deletes the topic.
With --control, the topic is open at the source, and so is its copy.
"""

# tests: rotating; rotating --deleted

import sys

from system.mirror.move_steps import fill, holds, must, reads, right, with_logins
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

DELETED, OPEN = "--deleted" in sys.argv, "allow.everyone.if.no.acl.found=true"
old, new = pair(*AUTH)
new.configure(OPEN)
if DELETED or CONTROL:
    old.configure(OPEN)
with old, with_logins(new):
    old.begin(90), new.begin(90), fill(old, "salaries")
    if DELETED:
        right(old, "add", "shop", "Read", "topic", "salaries")
    said = must(new, "create", "m", "--from", old.address(1))
    until("the topic is copied", lambda: new.readable("salaries") == 100, 60)
    if DELETED:
        right(old, "remove", "shop", "Read", "topic", "salaries")
        until("the copy is open, like its source", lambda: reads(new, "intern", "salaries") == 100, 60, 1)
    if CONTROL:
        finish(reads(new, "intern", "salaries") == 100, "an open topic stays open")
    if DELETED:
        old.run("topic", "delete", "salaries")
        until("the copy is closed", lambda: holds(new, "coreline-mirror-placeholder", "salaries"), 60, 1)
    found = {"closed": reads(new, "intern", "salaries") == 0, "create says so": DELETED or "only super users can use these topics" in said}
    right(new, "add", "*", "All", "topic", "salaries")
    found["an ACL opens it"] = reads(new, "intern", "salaries") == 100
finish(all(found.values()), str(found))
