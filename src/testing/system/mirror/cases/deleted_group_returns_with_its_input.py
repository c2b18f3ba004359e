"""A consumer moves first, runs here, and its group is deleted here to read again. Its input is promoted later with the
application's flags. The source's offset must not return. With --control, the later command has only --topic."""

from system.mirror.move_steps import commit, committed, fill, must
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
with old, new:
    old.begin(), new.begin(), fill(old, "in"), commit(old, "g", **{"in": 60})
    must(new, "create", "m", "--from", old.address(1)), must(new, "promote", "m", "--group", "g")
    commit(new, "g", **{"in": 80}), new.run("group", "delete", "g")
    said = must(new, "promote", "m", "--topic", "in", *([] if CONTROL else ["--group", "g"]))
    found = committed(new, "g", "in")
finish(found < 0, f"the deleted group has offset {found}; promote said {said!r}")
