"""With one mirror for each application, a right that is revoked here after a promotion must not return through another mirror.

That holds whichever mirror has copied it, and after the promoted one is deleted. With --control, the topics are named.
"""

from system.mirror.move_steps import await_round, fill, holds, must, right
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

old, new = pair(*AUTH)
with old, new:
    old.begin(), new.begin(), [fill(old, topic, 1) for topic in "abc"]
    right(old, "add", "intern", "Read", "topic", "a"), right(old, "add", "intern", "Read", "topic", "b")
    must(new, "create", "a", "--from", old.address(1), "--topics", "a")
    until("the ACLs are copied", lambda: holds(new, "intern", "b"), 40)
    for name in "bc":
        must(new, "create", name, "--from", old.address(1), "--topics", name)
    for name in "ba":
        must(new, "promote", name, *(["--topic", name] if CONTROL else []))
        right(new, "remove", "intern", "Read", "topic", name)
    await_round(old, new)
    back = [name for name in "ab" if holds(new, "intern", name)]
    must(new, "delete", "a"), await_round(old, new, "later")
    later = [name for name in "ab" if holds(new, "intern", name)]
finish(not back and not later, f"the right has returned on {back}, and after the deletion of the first mirror on {later}")
