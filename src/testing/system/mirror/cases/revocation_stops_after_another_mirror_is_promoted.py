"""Two teams each have a mirror of the same source, and the first is promoted. What the source then revokes of the second team must go,
although the first mirror has copied it. `status` must name later writes to the first team's topic at the source.

With --later, the second mirror is created after that promotion. With --control, the first mirror is not promoted.
"""

# tests: rotating; rotating --later

import sys

from system.mirror.move_steps import await_round, fill, holds, must, right
from system.mirror.registries import says
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

LATER = "--later" in sys.argv and not CONTROL
RIGHTS = [("leaver", "Read", "topic", "salaries"), ("leaver", "Read", "group", "payroll"), ("shop", "Write", "topic", "orders")]
old, new = pair(*AUTH)
with old, new:
    old.begin(90), new.begin(90), fill(old, "orders"), fill(old, "salaries"), [right(old, "add", *each) for each in RIGHTS]
    old.run("quota", "set", "--user", "leaver", "producer_byte_rate=1000000")
    steps = [["create", name, "--from", old.address(1), "--topics", name] for name in ("orders", "salaries")]
    if not CONTROL:
        steps.insert(1 if LATER else 2, ["promote", "orders"])
    [must(new, *step) for step in steps]
    assert holds(new, "leaver", "salaries") and "leaver" in new.run("quota", "list")
    [right(old, "remove", *each) for each in RIGHTS], old.run("quota", "delete", "--user", "leaver"), await_round(old, new)
    found = {
        "the right on the topic is gone": not holds(new, "leaver", "salaries"),
        # The only mirror of a source takes along all that is not about a mirrored topic.
        "the group and the quota": holds(new, "leaver", "payroll") == ("leaver" in new.run("quota", "list")) == LATER,
        "the moved team keeps its right": holds(new, "shop", "orders") != CONTROL,
    }
    if not CONTROL:
        old.run("produce", "orders", input="late\n"), says(new, 0, "not mirrored before the promotion of orders", "status")
finish(all(found.values()), str(found))
