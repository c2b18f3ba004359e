"""The drill of src/docs/recovery-drill.md, with librdkafka: undo_drill.py DIRECTORY directory|s3. See test_restore.py."""

import json
import os
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from system.object_store.drill_clients import read
from harness.nodes import BINARY, Cluster, attempt, must, run, until
from harness.nodes.node import Settings
from harness.stores.stores import READER, S3, Directory

HOME, KIND = Path(sys.argv[1]), sys.argv[2]
BEGAN = time.monotonic()
TIERED = ["remote.storage.enable=true", "local.retention.ms=200"]
# The number of partitions and the settings of each topic. A restored topic has the name of its source before the hyphen.
TOPICS = {"orders": (3, TIERED), "prices": (1, ["cleanup.policy=compact"]), "events": (2, ["retention.ms=123456789"]), "archive": (1, TIERED)}
SETTINGS = {
    "coreline.cores": min(2, len(os.sched_getaffinity(0))),
    "coreline.journal.bytes": 16 << 20,
    "coreline.backup.interval.ms": 1000,
    "offsets.topic.num.partitions": 2,
    "transaction.state.log.num.partitions": 2,
    "min.insync.replicas": 2,
    "log.segment.delete.delay.ms": 100,
    "remote.log.manager.task.interval.ms": 200,
}
clusters = ExitStack()


def step(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:5.1f} s  {KIND}: {text}", flush=True)


def refused(result: subprocess.CompletedProcess[str], expected: str) -> None:
    assert result.returncode != 0 and expected in result.stdout + result.stderr, result


def visible(topic: str, records: list[Any]) -> list[Any]:
    """Leaves out the records of a compacted topic that have a successor: a backup may have them, although compaction has removed them since."""
    return sorted({record[3]: record for record in records}.values()) if topic.startswith("prices") else records


class Site(Cluster):
    def __init__(self, name: str, store: Settings) -> None:
        super().__init__(HOME, SETTINGS, store, name=name)
        self.client = {"bootstrap.servers": self.servers, "log_level": 0, "reconnect.backoff.max.ms": 200, "retry.backoff.max.ms": 200}
        clusters.enter_context(self)

    def begin(self, *ids: int) -> None:
        self.start(*ids)
        until("the cluster is healthy", self.is_healthy)

    def store_status(self) -> Any:
        return json.loads(until("tier status works", lambda: attempt(BINARY, "tier", "status", "--config", self[1].config, "--json").stdout))

    def wait_for_backup(self) -> str:
        """Returns a time at which the last backup has all that was written before this call."""
        now_ms = time.time() * 1000
        until("there is a new backup", lambda: ((self.store_status()["backup"] or {}).get("time_ms") or 0) > now_ms)
        return datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")

    def restore(self, n: int, *flags: str) -> subprocess.CompletedProcess[str]:
        return attempt(BINARY, "restore", "--config", self[n].config, *flags)

    def restore_topic(self, topic: str, name: str, *flags: str) -> subprocess.CompletedProcess[str]:
        return self.restore(1, "--topic", topic, "--as", name, "--execute", "--bootstrap-server", self.servers, *flags)

    def records(self, topic: str) -> list[Any]:
        messages = read(self.client, topic, TOPICS[topic.split("-")[0]][0])
        return sorted((each.partition(), each.offset(), each.timestamp(), each.key(), each.value()) for each in messages)

    def contents(self, *topics: str) -> dict[str, list[Any]]:
        return {topic: visible(topic, self.records(topic)) for topic in topics}

    def describe(self, topic: str) -> Any:
        return json.loads(self.run("topic", "describe", topic, "--json"))[0]

    def compact(self, topic: str) -> None:
        assert any(
            attempt(BINARY, "log", "compact", topic, "--except-backups", "--bootstrap-server", broker).returncode == 0 for broker in self.servers.split(",")
        )


class Shop:
    """The application. Its producers live through the whole drill, so restored topics have batches with their ids."""

    def __init__(self, site: Site) -> None:
        self.plain = Producer({**site.client, "enable.idempotence": True})
        self.orders = Producer({**site.client, "transactional.id": "shop", "transaction.timeout.ms": 600_000})
        self.orders.init_transactions(180)

    def order(self, value: bytes, topic: str = "orders") -> None:
        self.orders.begin_transaction()
        for partition in range(3):
            self.orders.produce(topic, value, partition=partition)
        assert self.orders.flush(180) == 0

    def write(self, topic: str, values: list[bytes]) -> None:
        errors: list[object] = []
        for number, value in enumerate(values):
            self.plain.produce(topic, value, b"%d" % (number % 50), on_delivery=lambda error, _: errors.append(error))
        assert self.plain.flush(180) == 0 and not any(errors), errors

    def work(self, word: bytes) -> None:
        for number in range(10):
            self.order(b"%s %d" % (word, number))
            (self.orders.abort_transaction if number % 3 == 0 else self.orders.commit_transaction)(180)
        for topic in "prices", "events":
            self.write(topic, [b"%s %d" % (word, number) for number in range(200)])


def undo_bad_records(site: Site, shop: Shop) -> None:
    shop.work(b"good")
    site.compact("prices")
    site.run("topic", "delete-records", "events", "--before", 7)
    good = site.contents("orders", "prices", "events")
    shop.order(b"open during the backup")
    before = site.wait_for_backup()
    shop.orders.commit_transaction(180)
    shop.work(b"bad")
    site.compact("prices")
    site.run("topic", "delete-records", "orders", "--before", "end")
    site.wait_for_backup()
    assert not any(b"good" in record[-1] for topic in ("orders", "prices") for record in site.records(topic)), "the drill shows nothing"
    for topic, records in good.items():
        must(site.restore_topic(topic, f"{topic}-good", "--at", before))
        assert records and visible(topic, site.records(f"{topic}-good")) == visible(topic, records), topic
        assert site.describe(f"{topic}-good")["configs"] == site.describe(topic)["configs"]
    shop.order(b"new", "orders-good")
    shop.orders.commit_transaction(180)
    shop.write("events-good", [b"new"] * 5)
    for topic, count in ("orders", 3), ("events", 5):
        until("the new records are stable", lambda: len(site.records(f"{topic}-good")) == len(good[topic]) + count)


def interrupt_restore(site: Site, store: Directory, topic_id: str) -> None:
    """The last object is corrupt, so the command stops in the middle of the topic."""
    last = max(store.path.glob(f"*/{topic_id}_0/*/*.data"))
    intact = last.read_bytes()
    last.write_bytes(bytes(len(intact)))
    refused(site.restore_topic("archive", "archive"), "is incomplete")
    last.write_bytes(intact)
    refused(attempt(BINARY, "produce", "archive", "--bootstrap-server", site.servers, input="x\n"), "not completely restored")
    consumer = Consumer({**site.client, "group.id": "early", "enable.partition.eof": True})
    consumer.assign([TopicPartition("archive", 0, 0)])
    until("the restore is reported", lambda: "not completely restored" in attempt(BINARY, "status", "--bootstrap-server", site.servers).stdout, pause=2)
    assert consumer.poll(0) is None, "a consumer has read a part of the topic"
    consumer.close()


def undo_deletions(site: Site, shop: Shop, store: Directory | S3) -> None:
    shop.write("archive", [b"%010d" % number * 1000 for number in range(2500)])
    before = site.contents("events", "archive")
    site.run("topic", "delete", "events")
    site.run("topic", "undelete", "events")
    assert site.records("events") == before["events"]

    step("a topic is purged from the trash, and a leader fails while it is restored")
    site.wait_for_backup()
    topic_id = next(partition["topic_id"] for partition in site.store_status()["partitions"] if partition["topic"] == "archive")
    site.run("topic", "delete", "archive")
    site.run("topic", "purge", "archive")
    site.wait_for_backup()
    if isinstance(store, Directory):
        interrupt_restore(site, store, topic_id)
    with ThreadPoolExecutor() as threads:
        restoring = threads.submit(site.restore_topic, "archive", "archive")
        until("the topic exists", lambda: restoring.done() or "archive" in site.run("topic", "list"))
        leader = site.describe("archive")["partitions"][0]["leader"]
        site.kill(leader)
        must(restoring.result())
    until("the leader is fenced", lambda: all(leader not in (partition["leader"], *partition["isr"]) for partition in site.describe("events")["partitions"]))
    must(site.restore_topic("events", "events-again"))
    assert all(len(partition["replicas"]) == 3 for partition in site.describe("events-again")["partitions"])
    site.begin(leader)
    assert site.records("archive") == before["archive"]


def rehearse(site: Site, shop: Shop, store: Directory | S3) -> None:
    site.wait_for_backup()
    expected, owner = site.contents(*TOPICS), site.store_status()["incarnation"]
    rehearsal = Site("rehearsal", {**store.settings, **(READER if isinstance(store, S3) else {})})
    backup = json.loads(must(rehearsal.restore(1, "--rehearse", "--json")))["backup"]
    refused(rehearsal.restore(1, "--rehearse", "--execute"), "add --backup")
    copied_file = ["--override", f"log.dirs={HOME}/unused", "--rehearse", "--backup", backup, "--execute"]
    refused(site.restore(1, *copied_file), "also an address of production")
    for n in rehearsal.ids:
        shop.work(b"after the backup")
        must(rehearsal.restore(n, "--rehearse", "--backup", backup, "--execute"))
    live = site.contents(*TOPICS)
    rehearsal.begin(*rehearsal.ids)
    assert rehearsal.contents(*TOPICS) == expected
    assert f"rehearsal   of cluster {site.cluster_id}" in rehearsal.run("status")
    Shop(rehearsal).write("archive", [b"test"])
    rehearsal.run("topic", "delete", "orders")
    rehearsal.run("topic", "purge", "orders")
    rehearsal.kill(*rehearsal.ids)
    rehearsal.begin(*rehearsal.ids)
    found = rehearsal.records("archive")
    assert found[:-1] == expected["archive"] and found[-1][-1] == b"test"
    refused(attempt(BINARY, "tier", "take-over", "--config", rehearsal[2].config, "--incarnation", owner[:-1] + "1"), "is a rehearsal")
    site.wait_for_backup()
    assert site.is_healthy() and site.store_status()["incarnation"] == owner
    assert site.contents("orders", "archive") == {topic: live[topic] for topic in ("orders", "archive")}
    run(BINARY, "tier", "verify", "--config", site[1].config)
    rehearsal.close()


def undo_loss_of_disks(site: Site, shop: Shop) -> None:
    topics = [*TOPICS, "orders-good", "prices-good", "events-good"]
    before = site.wait_for_backup()
    expected = site.contents(*topics)
    site.kill(*site.ids)
    for node in site.nodes.values():
        shutil.rmtree(node.data)
    until("the old cluster counts as dead", lambda: not json.loads(site.restore(1, "--json").stdout)["warning"])
    for n in 1, 2:
        must(site.restore(n, "--at", before, "--execute"))
    site.start(1, 2)
    # Node 3 is late: the cluster has a backup of its own by now.
    site.wait_for_backup()
    refused(site.restore(3, "--at", before, "--execute", "--force"), "is running without node 3")
    site.format(3)
    site.begin(3)
    assert site.contents(*topics) == expected
    shop.write("events", [b"after the restore"])
    site.wait_for_backup()


def main(store: Directory | S3) -> None:
    site = Site("node", store.settings)
    site.format(*site.ids)
    site.begin(*site.ids)
    site.run("setting", "set", "coreline.topic.trash.ms=24h")
    for name, (partitions, settings) in TOPICS.items():
        site.run("topic", "create", name, "--partitions", partitions, "--replication-factor", 3, *(f"--config={one}" for one in settings))
    shop = Shop(site)
    step("an application writes bad records")
    undo_bad_records(site, shop)
    step("a topic is deleted")
    undo_deletions(site, shop, store)
    step("a rehearsal beside production")
    rehearse(site, shop, store)
    step("all disks are lost")
    undo_loss_of_disks(site, shop)
    step("passed")


store = S3(HOME) if KIND == "s3" else Directory(HOME)
status = 1
try:
    with closing(store), clusters:
        main(store)
    status = 0
except BaseException:
    sys.excepthook(*sys.exc_info())  # type: ignore[arg-type]
finally:
    # The clients would wait for their brokers.
    os._exit(status)
