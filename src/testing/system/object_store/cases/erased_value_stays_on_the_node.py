"""When `coreline log compact` has erased a value, the node must not keep it, or put it into new backups.

A customer's address gets a tombstone, and the topic is compacted, as compaction.md describes for the GDPR. Another topic with
the address is deleted.

Expected: no file of the node has the address, and after the purge that the command names, no object has it. The command exits
with 1 while backups, set-aside files, deleted segments or min.compaction.lag.ms keep it.
With --control, the topic is not compacted, and the address stays.
"""

import contextlib
import shutil

from confluent_kafka import Producer

from harness.cases.three_nodes import BINARY, CONTROL, attempt, finish
from harness.cases.with_store import single
from harness.nodes import run, wait_for

ADDRESS = b"1 Example Street"


def copies(directory):
    found = []
    for path in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            if ADDRESS in path.read_bytes():
                found.append(str(path.relative_to(directory)))
    return found


def send(topic, records):
    producer = Producer(cluster.client())
    for key, value in records:
        producer.produce(topic, value, key)
    assert producer.flush(20) == 0


def compact(topic, *flags):
    return attempt(BINARY, "log", "compact", topic, "--bootstrap-server", cluster.address(1), *flags, seconds=120)


with single("coreline.backup.interval.ms=600000", "coreline.backup.delete.delay.ms=0") as cluster:
    cluster.begin()
    cluster.create("customers", [[1]], cleanup_policy="compact")
    send("customers", [(f"customer-{n}", ADDRESS if n == 42 else b"another address") for n in range(100)])
    cluster.run("backup", "create")
    send("customers", [("customer-42", None)])
    if not CONTROL:
        refused = compact("customers")
        assert refused.returncode == 1 and "--except-backups" in refused.stderr, refused
        assert not copies(cluster[1].data), copies(cluster[1].data)
        accepted = compact("customers", "--except-backups")
        assert accepted.returncode == 0, accepted
        before = accepted.stderr.split("--before ")[1].split("`")[0]
        purge = [BINARY, "backup", "purge", "--config", cluster[1].config, "--before", before]
        soft = attempt(*purge, "--override", "coreline.remote.storage.url=gs://bucket", "--override", "coreline.remote.storage.endpoint=http://127.0.0.1:1")
        assert soft.returncode == 1 and "--except-soft-deleted" in soft.stderr, soft
        run(*purge)
    for _ in range(2):
        cluster.run("backup", "create")
    in_store = copies(cluster.store)

    for copy, named in (
        ("set-aside/1/journal/shard-0/000000.journal", "set-aside/1/journal on broker 1"),
        ("set-aside/2/customers-0/00000000000000000000.log", "set-aside/2/customers-0 on broker 1"),
        ("customers-0/00000000000000000000.log.deleted", "deleted segments on broker 1"),
    ):
        file = cluster[1].data / copy
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
        left = compact("customers", "--except-backups")
        assert left.returncode == 1 and named in left.stderr, left
        file.unlink()
        shutil.rmtree(cluster[1].data / "set-aside", ignore_errors=True)
    cluster.run("setting", "set", "coreline.backup.interval.ms=0")
    assert wait_for(lambda: "remain in disabled backups" in compact("customers").stderr, 30)
    assert [compact("customers", *flags).returncode for flags in ([], ["--except-backups"])] == [1, 0]

    cluster.create("young", [[1]], cleanup_policy="compact", min_compaction_lag_ms=3600000)
    send("young", [("customer-42", ADDRESS), ("customer-42", None)])
    lagging = compact("young", "--except-backups")
    assert lagging.returncode == 1 and "min.compaction.lag.ms" in lagging.stdout, lagging
    send("young", [("customer-43", ADDRESS)])
    cluster.run("topic", "delete", "young")
    cluster.stop(1)
    in_journal = [path for path in copies(cluster[1].data) if path.endswith(".journal")]
finish(bool(in_store) == CONTROL and not in_journal, f"the address is in the objects {in_store}, and in the journal files {in_journal}")
