"""A Streams application is stopped, and has read its input to the end. The producer moves first, and then the application.

It must be able to write its changelog here. With --control, it has a backlog.
"""

from system.mirror.move_steps import commit, fill, must
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
with old, new:
    old.begin(), new.begin(), [fill(old, topic) for topic in ("in", "out", "shop-counts-changelog")]
    commit(old, "shop", **{"in": 90 if CONTROL else 100}), must(new, "create", "m", "--from", old.address(1))
    said = must(new, "promote", "m", "--topic", "in") + must(new, "promote", "m", "--group", "shop", "--topic", "out")
    written = new.produce("shop-counts-changelog", [0], 10, seconds=5)
finish(written == 1, f"{written} of 1 records were written to the changelog; promote said {said!r}")
