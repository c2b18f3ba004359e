"""The source closes idle connections after 2 s, and the throttle pauses for seconds after each batch. The mirror must advance.

With --control the source keeps idle connections.
"""

from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
with old, new:
    old.configure({"connections.max.idle.ms": 600000 if CONTROL else 2000})
    old.begin(), new.begin()
    old.create("orders", [[1]]), old.produce("orders", [0] * 4, 500_000)
    new.run("mirror", "create", "old", "--from", old.servers, "--throttle", 100_000)
    is_right = wait_for(lambda: new.readable("orders") == 4, 40, 2)
    figure = f"{new.readable('orders')} of 4 records are mirrored"
finish(is_right, figure)
