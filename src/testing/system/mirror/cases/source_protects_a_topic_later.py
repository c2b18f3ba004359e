"""The source gets its first ACL after a mirror was created, and the standby has no authorizer. Nothing more must be copied until it has one.

With --control, the standby has an authorizer.
"""

from system.mirror.move_steps import fill, mirror, must, right
from system.mirror.registries import says
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair


def copied():
    return new.run("consume", "orders", "--partition", "0", "--offset", "0", "--exit").count("x")


old, new = pair(*AUTH) if CONTROL else pair()
old.configure(*AUTH)
with old, new:
    old.begin(90), new.begin(90), fill(old, "orders"), must(new, "create", "m", "--from", old.address(1))
    until("the records are copied", lambda: copied() == 100)
    # An ACL on a stopped topic waits. It must still count.
    right(old, "add", "shop", "Read", "topic", "orders"), fill(old, "salaries")
    if CONTROL:
        until("the topic is copied", lambda: "salaries" in new.run("topic", "list"))
        finish(True, "the topic is copied")
    says(new, 1, "has no authorizer", "status")
    old.run("produce", "orders", input="x\n")
    found = {
        "no promotion": "has no authorizer" in mirror(new, "promote", "m").stderr,
        "no resumption": "has no authorizer" in mirror(new, "resume", "m").stderr,
        "no copy": "salaries" not in new.run("topic", "list"),
        "no record": copied() == 100,
    }
    new.stop(1), new.configure(*AUTH), new.start(1), must(new, "resume", "m")
    until("the mirror continues", lambda: copied() == 101 and "salaries" in new.run("topic", "list"))
finish(all(found.values()), str(found))
