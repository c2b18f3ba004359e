"""A group stays when its topic moves, and is deleted at the source to read again. The last promotion must not keep its older
offset without a word. With --control, the group is reset to 0."""

from system.mirror.move_steps import commit, committed, fill, must
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
with old, new:
    old.begin(), new.begin(), fill(old, "in"), fill(old, "other"), commit(old, "job", **{"in": 60})
    must(new, "create", "m", "--from", old.address(1)), must(new, "promote", "m", "--topic", "in")
    commit(old, "job", **{"in": 0}) if CONTROL else old.run("group", "delete", "job")
    said = must(new, "promote", "m")
    found = committed(new, "job", "in")
finish((found > 0) == ("reset them here: job" in said), f"the group has offset {found}; promote said {said!r}")
