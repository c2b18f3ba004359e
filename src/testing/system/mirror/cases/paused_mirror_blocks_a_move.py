"""A paused mirror blocks a move only if it holds an ACL of the application. With --control, it runs."""

from system.mirror.move_steps import commit, fill, holds, mirror, must, right
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

old, new = pair(*AUTH)
with old, new:
    old.begin(), new.begin(), [fill(old, topic) for topic in ("a", "b", "archive")], commit(old, "g", a=60)
    right(old, "add", "shop", "Write", "topic", "b"), must(new, "create", "n", "--from", old.address(1), "--topics", "archive")
    until("the ACL is copied", lambda: holds(new, "shop", "b"), 40)
    must(new, "create", "m", "--from", old.address(1), "--topics", "a|b")
    CONTROL or must(new, "pause", "n")
    free, held = mirror(new, "promote", "m", "--group", "g", "--topic", "a"), mirror(new, "promote", "m", "--topic", "b")
finish(free.returncode == 0 and ("can lose records" in held.stderr) != CONTROL, f"without an ACL: {free.stderr!r}; with one: {held.stderr!r}")
