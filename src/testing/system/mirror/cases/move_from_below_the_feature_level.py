"""A move from below format level 1 can be completed after the upgrade. With --control, the cluster begins at that level."""

from system.mirror.move_steps import await_round, commit, committed, fill, holds, must, right
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

old, new = pair(*AUTH)
new.format_flags = ["--feature", f"coreline.format.version={int(CONTROL)}"]
with old, new:
    old.begin(), new.begin(), fill(old, "orders"), fill(old, "other"), commit(old, "app", orders=10), right(old, "add", "shop", "Write", "topic", "orders")
    must(new, "create", "m", "--from", old.address(1)), must(new, "promote", "m", "--topic", "orders"), commit(new, "app", orders=50)
    if not CONTROL:
        new.run("feature", "upgrade", "coreline.format.version=1")
    must(new, "promote", "m", "--topic", "orders", "--group", "app", "--ignore-warnings")
    right(old, "remove", "shop", "Write", "topic", "orders"), await_round(old, new)
    found = {"the right": holds(new, "shop", "orders"), "the offset": committed(new, "app", "orders") == 50}
finish(all(found.values()), str(found))
