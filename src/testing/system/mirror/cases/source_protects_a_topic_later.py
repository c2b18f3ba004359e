"""The source gets its first ACL after a mirror was created, and the standby has no authorizer. The protected topic must not be copied.

With --control, the standby has an authorizer.
"""

from system.mirror.move_steps import fill, mirror, must, right
from system.mirror.registries import says
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

old, new = pair(*AUTH) if CONTROL else pair()
old.configure(*AUTH)
with old, new:
    old.begin(90), new.begin(90), fill(old, "orders"), must(new, "create", "m", "--from", old.address(1))
    right(old, "add", "payroll", "Read", "topic", "salaries"), fill(old, "salaries")
    if CONTROL:
        until("the topic is copied", lambda: "salaries" in new.run("topic", "list"))
        finish(True, "the topic is copied")
    says(new, 1, "has no authorizer", "status")
    found = {"no promotion": "has no authorizer" in mirror(new, "promote", "m").stderr, "no copy": "salaries" not in new.run("topic", "list")}
finish(all(found.values()), str(found))
