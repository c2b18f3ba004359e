"""A mirror is paused for longer than offsets.retention.minutes, and is then promoted by force. A job must still find its offset."""

import time

from system.mirror.move_steps import commit, committed, fill, must
from harness.nodes import until
from harness.cases.three_nodes import finish
from harness.cases.two_clusters import pair

old, new = pair("offsets.retention.minutes=1", "offsets.retention.check.interval.ms=1000")
with old, new:
    old.begin(), new.begin(), fill(old, "in"), commit(old, "job", **{"in": 10})
    must(new, "create", "m", "--from", old.address(1))
    until("the offset is copied", lambda: "job" in new.run("group", "list") and committed(new, "job", "in") == 10, 30)
    must(new, "pause", "m")
    time.sleep(75)
    must(new, "promote", "m", "--force")
    time.sleep(5)
    here = committed(new, "job", "in")
finish(here == 10, f"the offset is {here}")
