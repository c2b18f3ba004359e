"""A share group that would not work here as it does at the source is undecided, until its cause is removed.

One group's dead-letter topic is in no mirror, and another one's locks are longer than this cluster allows. With --control, both fit.
"""

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from system.mirror.move_steps import commit, fill, mirror, must
from system.mirror.registries import says
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

LETTERS, LOCK = "errors.deadletterqueue.topic.name", "share.record.lock.duration.ms"
ENABLE = "errors.deadletterqueue.group.enable"
FLAWS = ["letters (its dead-letter topic dlq.jobs is in no mirror", f"slow ({LOCK} must be less than"]
old, new = pair()
old.configure("group.share.max.record.lock.duration.ms=300000")


def change(group, settings):
    admin, entries = AdminClient(old.client()), [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in settings.items()]
    [done.result() for done in admin.incremental_alter_configs([ConfigResource("group", group, incremental_configs=entries)]).values()]


def groups():
    return {row["state"]: row["names"] for row in new.command(1, "mirror", "describe", "m")["states"] if row["kind"] == "group"}


def mend():
    change("slow", {LOCK: "60000"})
    new.create("dlq.jobs", [[1]])
    if not CONTROL:
        says(new, 1, f"dlq.jobs must have {ENABLE}=true", "status")
    new.run("topic", "alter", "dlq.jobs", "--config", f"{ENABLE}=true")


with old, new:
    old.begin(90), new.begin(90), fill(old, "jobs", 1), fill(old, "other"), commit(old, "unrelated", other=5)
    old.create("dlq.jobs", [[1]], errors_deadletterqueue_group_enable="true")
    for group, settings in {"letters": {LETTERS: "dlq.jobs"}, "slow": {LOCK: "300000"}}.items():
        change(group, {"share.auto.offset.reset": "earliest", **settings})
        assert old.run("consume", "jobs", "--share", group, "--exit") == "x\n"
    if CONTROL:
        mend()
    flags, found = ["--from", old.address(1), "--topics", "jobs"], {}
    found["plan names them"] = all(flaw in must(new, "plan", *flags) for flaw in FLAWS) != CONTROL
    must(new, "create", "m", *flags)
    if not CONTROL:
        until("they are undecided", lambda: groups() == {"undecided": ["letters", "slow"], "excluded": ["unrelated"]}, 60)
        says(new, 1, FLAWS[0], "status"), says(new, 1, FLAWS[0], "mirror", "verify", "m")
        for more in [], ["--dry-run"], ["--group", "slow"], ["--group", "slow", "--dry-run"]:
            found[f"promote {more} refuses"] = FLAWS[1] in mirror(new, "promote", "m", *more).stderr
        mend()
    until("they follow", lambda: groups().get("following") == ["letters", "slow"], 60)
    says(new, 0, "", "status"), must(new, "promote", "m")
finish(all(found.values()), str(found))
