"""The mirror of `orders` excludes a group that reads it, and another mirror of the source selects that group. It is undecided in both.

A group that moves by its name takes its settings along, even without offsets in mirrored topics. With --control, nothing excludes the first group.
"""

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from system.mirror.move_steps import commit, committed, fill, mirror, must
from system.mirror.registries import says
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

TIMEOUT = "consumer.session.timeout.ms"
old, new = pair()


def state(name):
    rows = new.command(1, "mirror", "describe", name)["states"]
    return [row["state"] for row in rows if row["kind"] == "group" and "billing" in row["names"]]


with old, new:
    old.begin(90), new.begin(90), fill(old, "orders"), fill(old, "logs"), fill(old, "other"), commit(old, "billing", orders=5), commit(old, "tuned", other=5)
    admin, entry = AdminClient(old.client()), ConfigEntry(TIMEOUT, "50000", incremental_operation=AlterConfigOpType.SET)
    [done.result() for done in admin.incremental_alter_configs([ConfigResource("group", "tuned", incremental_configs=[entry])]).values()]
    must(new, "create", "shop", "--from", old.address(1), "--topics", "orders", "--exclude-groups", "none" if CONTROL else "billing")
    said, found = must(new, "create", "ops", "--from", old.address(1), "--topics", "logs"), {}
    if not CONTROL:
        WHY = "billing (mirror shop copies orders without it)"
        until("it is undecided in both", lambda: state("shop") == state("ops") == ["undecided"], 60)
        says(new, 1, WHY, "status")
        found["create names it"] = WHY in said
        for more in [], ["--dry-run"]:
            found[f"promote {more} refuses"] = WHY in mirror(new, "promote", "ops", *more).stderr
        must(new, "alter", "shop", "--exclude-groups", "none")
    until("it is copied", lambda: committed(new, "billing", "orders") == 5 and state("shop") == ["following"], 60)
    must(new, "promote", "ops", "--group", "tuned", "--ignore-warnings")
    admin, group = AdminClient(new.client()), ConfigResource("group", "tuned")
    found["the settings have moved"] = admin.describe_configs([group])[group].result()[TIMEOUT].value == "50000"
finish(all(found.values()), str(found))
