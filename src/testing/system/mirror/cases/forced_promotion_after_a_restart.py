"""A standby crashes, and is promoted by force while an in-sync replica is still down, so that the leader's high watermark is old.

Expected: the promotion records all mirrored records. With --control, the standby does not crash.
"""

from system.mirror.move_steps import fill, must
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

old, new = Cluster(*ONE, count=1), Cluster(*ONE[2:])
new.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"
with old, new:
    old.begin(90), new.begin(90), fill(old, "orders"), must(new, "create", "m", "--from", old.address(1), "--replication-factor", "3")

    def end():
        return new.command(1, "mirror", "describe", "m", "--partitions")["topics"][0]["partitions"][0]["end"]

    until("the topic is copied", lambda: end() == 100, 60)
    old.run("produce", "orders", input="x\n" * 100)
    until("the new records are copied", lambda: end() == 200, 60)
    old.kill(1)
    if not CONTROL:
        new.kill(1, 2, 3), new.start(1, 2)
    said = must(new, "promote", "m", "--force")
finish("mirrored up to offset 200" in said, said)
