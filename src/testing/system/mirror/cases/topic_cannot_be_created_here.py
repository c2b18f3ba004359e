"""A selected topic collides with a local one, so the mirror cannot create it. `plan` must say so, and `verify` and a dry run must fail.

With --control, nothing collides.
"""

from system.mirror.move_steps import fill, must
from system.mirror.registries import says
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
with old, new:
    old.begin(90), new.begin(90), fill(old, "orders"), fill(old, "shop.logs"), fill(new, "other" if CONTROL else "shop_logs")
    assert ("Cannot be created: topic shop.logs" in must(new, "plan", "--from", old.address(1))) != CONTROL
    must(new, "create", "m", "--from", old.address(1))
    says(new, *((0, "") if CONTROL else (1, "topic shop.logs has not been created here")), "mirror", "verify", "m")
    says(new, *((0, "") if CONTROL else (1, "collides with existing topic")), "mirror", "promote", "m", "--dry-run")
    must(new, "alter", "m", "--topics", "shop.*"), new.run("topic", "delete", "orders")
    must(new, "create", "other", "--from", old.address(1), "--topics", "orders")
    until("the other mirror has listed the source", lambda: "shop.logs" in str(new.command(1, "mirror", "describe", "other")["states"]))
    says(new, 0, "same", "mirror", "verify", "other")
finish(True, "verify names a missing topic")
