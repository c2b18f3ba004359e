"""A job commits the same offset again and again at the source, because its partition is idle. It moves shortly before the first
copy of that offset is as old as offsets.retention.minutes, and must still find it a little later. With --control, the offset grows."""

import time

from system.mirror.move_steps import commit, committed, fill, must
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair("offsets.retention.minutes=1", "offsets.retention.check.interval.ms=1000")
with old, new:
    old.begin(), new.begin(), fill(old, "in"), commit(old, "job", **{"in": 10})
    must(new, "create", "m", "--from", old.address(1))
    until("the group is copied", lambda: "job" in new.run("group", "list"), 30)
    began, last = time.time(), 10
    while time.time() < began + 45:
        last += CONTROL
        commit(old, "job", **{"in": last}), time.sleep(3)
    must(new, "promote", "m", "--group", "job")
    time.sleep(max(0, began + 66 - time.time()))
    here, there = committed(new, "job", "in"), committed(old, "job", "in")
finish(here == there == last, f"the offset is {here} here, and {there} at the source")
