"""A whole mirror must not be promoted while another one keeps the dead-letter topic of its share group read-only.

With --control, that topic is promoted first.
"""

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from system.mirror.move_steps import fill, mirror, must
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

SETTINGS = {"share.auto.offset.reset": "earliest", "errors.deadletterqueue.topic.name": "dlq.jobs"}
old, new = pair()
with old, new:
    old.begin(90), new.begin(90), fill(old, "jobs", 1), old.create("dlq.jobs", [[1]], errors_deadletterqueue_group_enable="true")
    admin, entries = AdminClient(old.client()), [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in SETTINGS.items()]
    [done.result() for done in admin.incremental_alter_configs([ConfigResource("group", "workers", incremental_configs=entries)]).values()]
    assert old.run("consume", "jobs", "--share", "workers", "--exit") == "x\n"
    must(new, "create", "letters", "--from", old.address(1), "--topics", "dlq.jobs"), must(new, "create", "jobs", "--from", old.address(1), "--topics", "jobs")
    said = [] if CONTROL else [mirror(new, "promote", "jobs", *more).stderr for more in (["--dry-run"], [])]
    must(new, "promote", "letters"), must(new, "promote", "jobs")
finish(all("must first be promoted in mirror letters" in text for text in said), str(said))
