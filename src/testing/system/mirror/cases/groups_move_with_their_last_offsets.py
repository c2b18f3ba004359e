"""A group continues where it stopped, whether it is named, taken along, in two mirrors, or moved with the whole mirror.

The groups have no members, like consumers that assign their partitions. With --control, they do not read on after `a` has moved.
"""

# tests: quick

from system.mirror.move_steps import commit, committed, fill, mirror, must
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
LAST = 10 if CONTROL else 100
with old, new:
    old.begin(), new.begin(), [fill(old, topic) for topic in "abcd"]
    commit(old, "along", a=10, b=10), commit(old, "job", a=10), commit(old, "both", c=10, d=10), commit(old, "rest", a=10), commit(old, "tried", c=10)
    must(new, "create", "m", "--from", old.address(1), "--topics", "a|b|c"), must(new, "create", "n", "--from", old.address(1), "--topics", "d")
    found = {"groups with a backlog stay": "--group: along, job, rest" in must(new, "promote", "m", "--topic", "a")}

    commit(old, "along", a=LAST, b=100)
    is_taken = "groups along" in must(new, "promote", "m", "--topic", "b")
    found["taken along"] = is_taken != CONTROL and committed(new, "along", "a") == LAST
    for offset in 20, 30:
        commit(old, "job", a=offset), must(new, "promote", "m", "--group", "job")
    found["a repetition copies again"] = committed(new, "job", "a") == 30
    commit(new, "job", a=35), commit(old, "job", a=40), must(new, "promote", "m", "--group", "job")
    found["but not after its use here"] = committed(new, "job", "a") == 35

    commit(old, "both", c=LAST, d=LAST), must(new, "promote", "m", "--group", "both")
    found["two mirrors"] = [committed(new, "both", topic) for topic in "cd"] == [LAST, LAST]
    commit(new, "tried", c=50)
    found["the dry run refuses, too"] = "Delete them here" in mirror(new, "promote", "m", "--group", "tried", "--dry-run").stderr
    new.run("group", "delete", "tried")

    commit(old, "rest", a=LAST), must(new, "promote", "m")
    found["the whole mirror"] = committed(new, "rest", "a") == LAST
    commit(old, "rest", a=100), must(new, "promote", "m", "--group", "rest")
    found["after the whole mirror"] = committed(new, "rest", "a") == 100
finish(all(found.values()), str(found))
