"""A share group must move with its settings and its dead-letter topic, but not take that topic from a group that stays.

At the source, the group reads only committed jobs. 10 committed and 10 aborted jobs wait, and the worker rejects all that it gets.
With --control, no other group has the same dead-letter topic.
"""

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from system.mirror.move_steps import fill, mirror, must
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

LETTERS = "errors.deadletterqueue.topic.name"
old, new = pair()


def change(group, settings, how=AlterConfigOpType.SET):
    admin, entries = AdminClient(old.client()), [ConfigEntry(key, value, incremental_operation=how) for key, value in settings.items()]
    [done.result() for done in admin.incremental_alter_configs([ConfigResource("group", group, incremental_configs=entries)]).values()]


def setting(group, key):
    admin, resource = AdminClient(new.client()), ConfigResource("group", group)
    return admin.describe_configs([resource])[resource].result()[key].value


with old, new:
    old.begin(90), new.begin(90), fill(old, "jobs", 1), old.create("dlq.jobs", [[1]], errors_deadletterqueue_group_enable="true")
    for group in ["workers"] + ["others"] * (not CONTROL):
        change(group, {"share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed", LETTERS: "dlq.jobs"})
        assert old.run("consume", "jobs", "--share", group, "--exit") == "x\n"
    producer = Producer(old.client(transactional_id="shop"))
    producer.init_transactions(60)
    for value, end in (b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction):
        producer.begin_transaction(), [producer.produce("jobs", value) for _ in range(10)], producer.flush(), end(60)
    must(new, "create", "m", "--from", old.address(1))
    move, found = ["promote", "m", "--group", "workers", "--topic", "jobs"], {}
    if not CONTROL:
        until("the settings are copied", lambda: setting("others", LETTERS) == setting("workers", LETTERS) == "dlq.jobs", 60)
        found["a shared topic is named"] = "also takes those of group others" in mirror(new, *move).stderr
        change("others", {LETTERS: None}, AlterConfigOpType.DELETE)
        until("the removal is copied", lambda: not setting("others", LETTERS), 60)
        found["the dry run names it"] = "Would promote dlq.jobs" in must(new, *move, "--dry-run")
    must(new, *move)
    worker, jobs = ShareConsumer(new.client(group_id="workers", share_acknowledgement_mode="explicit")), []
    worker.subscribe(["jobs"])

    def reject():
        for job in worker.poll(0.3):
            jobs.append(job.value()), worker.acknowledge(job, AcknowledgeType.REJECT)
        worker.commit_sync()
        return jobs.count(b"committed") >= 10

    until("the jobs are delivered", reject, 60), worker.close()
    found["no aborted job"] = b"aborted" not in jobs
    until("the letters are written", lambda: new.readable("dlq.jobs") >= 10, 60)
finish(all(found.values()), str(found))
