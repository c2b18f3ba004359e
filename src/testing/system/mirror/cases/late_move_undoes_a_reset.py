"""After the promotion of a whole mirror, the operator resets a share group, and then moves it with --group.

Expected: the group keeps the start offset of the reset. With --control, it is not moved.
"""

from system.mirror.move_steps import fill, must
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair
from harness.nodes import run

old, new = pair()
with old, new:
    old.begin(90), new.begin(90), fill(old, "jobs", 5)
    setting = ["--alter", "--entity-type", "groups", "--entity-name", "workers", "--add-config", "share.auto.offset.reset=earliest"]
    run("kafka-configs", "--bootstrap-server", old.address(1), *setting)
    assert old.run("consume", "jobs", "--share", "workers", "--exit") == "x\n" * 5
    must(new, "create", "m", "--from", old.address(1)), must(new, "promote", "m")
    new.run("group", "reset", "workers", "--topic", "jobs", "--to-earliest", "--execute")
    if not CONTROL:
        must(new, "promote", "m", "--group", "workers")
    count = len(new.run("consume", "jobs", "--share", "workers", "--exit").split())
finish(count == 5, f"{count} of 5 jobs are delivered again")
