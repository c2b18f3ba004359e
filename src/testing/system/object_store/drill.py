"""The restore drill with librdkafka: drill.py DIRECTORY directory|s3 short|long. See test_restore.py."""

import functools
import json
import os
import shutil
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from system.object_store.drill_clients import LEDGER, PASSWORD, Application, Copier, Events, Forwarder, Ledger, Transactional, http, read
from harness.nodes import BINARY, Cluster, attempt, must, until
from harness.stores.stores import S3, Directory

HOME, KIND, IS_LONG = Path(sys.argv[1]), sys.argv[2], sys.argv[3] == "long"
BEGAN = time.monotonic()
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "200"}
COMPACTED = {"cleanup.policy": "compact", "delete.retention.ms": "0"}
TOPICS: dict[str, tuple[int, dict[str, str]]] = {
    "ledger": (3, TIERED),
    "events": (2, TIERED),
    "history": (1, TIERED),
    "table": (1, COMPACTED),
    **{name: (1, {"retention.ms": "123456789"}) for name in ("audit", "copies", "forwarded", "doomed")},
}
HISTORY = [b"%010d" % number * 1000 for number in range(300)]
SETTINGS = {
    "coreline.journal.bytes": 16 << 20,
    "coreline.backup.interval.ms": 300,
    "offsets.topic.num.partitions": 2,
    "transaction.state.log.num.partitions": 3,
    "group.initial.rebalance.delay.ms": 0,
    "group.consumer.min.heartbeat.interval.ms": 200,
    "group.consumer.heartbeat.interval.ms": 200,
    "min.insync.replicas": 2,
    "log.segment.delete.delay.ms": 100,
    "remote.log.manager.task.interval.ms": 200,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:alice",
}
clusters = ExitStack()


def step(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:5.1f} s  {KIND}: {text}", flush=True)


def refused(result: subprocess.CompletedProcess[str], expected: str) -> None:
    assert result.returncode != 0 and expected in result.stdout + result.stderr, result


class BackedUp(Cluster):
    def __init__(self, name: str, store: Directory | S3, brokers: list[int], controllers: list[int], disks: int = 1) -> None:
        super().__init__(HOME, SETTINGS, store.settings, brokers=brokers, controllers=controllers, name=name)
        self.client = {"bootstrap.servers": self.servers, "log_level": 0, "reconnect.backoff.max.ms": 200, "retry.backoff.max.ms": 200}
        clusters.enter_context(self)
        for n, node in self.nodes.items():
            cores, log_dirs = min(1 + n % 2, len(os.sched_getaffinity(0))), ",".join(f"{node.data}/{disk}" for disk in range(disks))
            node.configure({"log.dirs": log_dirs, "coreline.cores": cores, "coreline.http.listener": self.address(n, 2)})

    def begin(self) -> None:
        self.start(*self.ids)
        until("the cluster is healthy", lambda: all(self.health(n, "ready") == 200 for n in self.brokers) and self.is_healthy())

    def tier(self, action: str) -> Any:
        return json.loads(until(f"tier {action} works", lambda: attempt(BINARY, "tier", action, "--config", self[self.ids[0]].config, "--json").stdout))

    def wait_for_backup(self) -> None:
        now_ms = time.time() * 1000
        until("there is a new backup", lambda: ((self.tier("status")["backup"] or {}).get("time_ms") or 0) > now_ms)

    def backup_age(self) -> float:
        lines = (line for n in self.running if n in self.brokers for line in http(self.port(n) + 2, "/metrics").splitlines())
        return min((float(line.split()[-1]) for line in lines if line.startswith("coreline_backup_age_seconds")), default=-1)

    def restore(self, n: int, *flags: str) -> subprocess.CompletedProcess[str]:
        return attempt(BINARY, "restore", "--config", self[n].config, "--brokers", ",".join(map(str, self.brokers)), *flags)

    def restore_all(self, *flags: str) -> None:
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda n: must(self.restore(n, "--execute", *flags)), self.ids))

    def values(self, topic: str) -> list[Any]:
        return [message.value() for message in read(self.client, topic, TOPICS[topic][0])]

    def metadata(self) -> list[Any]:
        topics = json.loads(self.run("topic", "describe", *(name for name in TOPICS if name != "doomed"), "--json"))
        described = [(topic["name"], topic["id"], len(topic["partitions"]), topic["configs"]) for topic in topics]
        return [described, *(self.run(kind, "list") for kind in ("user", "acl", "quota"))]


def prepare(cluster: BackedUp) -> dict[bytes, bytes]:
    """Creates all that does not change under load. Returns the contents of the compacted topic."""
    admin = AdminClient(cluster.client)
    topics = [NewTopic(name, partitions, 3, config=settings) for name, (partitions, settings) in TOPICS.items()]
    for future in admin.create_topics([*topics, NewTopic("single", 1, replica_assignment=[[3]])]).values():
        future.result(60)
    cluster.run("user", "create", "alice", input=PASSWORD + "\n")
    cluster.run("acl", "add", "--allow-principal", "User:alice", "--operation", "read", "--topic", "ledger")
    cluster.run("quota", "set", "--user", "alice", "producer_byte_rate=1000000")
    producer = Producer({**cluster.client, "enable.idempotence": True})
    table = {b"%d" % key: b"value" for key in range(100)}
    for value in HISTORY:
        producer.produce("history", value)
    for key, value in table.items():
        producer.produce("table", value, key)
    assert producer.flush(180) == 0
    cluster.wait_for_backup()
    # The backup has these keys, and may never see their tombstones.
    for key in list(table)[::2]:
        producer.produce("table", None, key)
        del table[key]
    assert producer.flush(180) == 0
    for _ in range(2):
        assert any(
            attempt(BINARY, "log", "compact", "table", "--except-backups", "--bootstrap-server", broker).returncode == 0
            for broker in cluster.servers.split(",")
        )
    return table


def advance(applications: list[Application], steps: int) -> None:
    goals = [application.steps + steps for application in applications]

    def has_reached(application: Application, goal: int) -> bool:
        assert not any(other.failure for other in applications)
        return application.steps >= goal

    for application, goal in zip(applications, goals, strict=True):
        until(f"{type(application).__name__} has advanced to step {goal}", functools.partial(has_reached, application, goal))


def corrupt_restore(cluster: BackedUp, store: Directory, chosen: list[str]) -> None:
    """A corrupt chunk interrupts the restore, and a missing one is in the plan."""
    # The store also has chunks that only other backups need.
    for file in sorted((file for file in (store.path / "backup").glob("*/*") if b"event0" in file.read_bytes()), reverse=True):
        intact = file.read_bytes()
        file.unlink()
        if file.name in str(json.loads(cluster.restore(1, "--json").stdout)["lost"]):
            break
        file.write_bytes(intact)
    assert not file.exists(), "no plan has noticed a missing chunk"
    refused(cluster.restore(1, "--execute", "--force", *chosen), "add --accept-loss")
    refused(attempt(BINARY, "backup", "list", "--config", cluster[1].config), file.name)
    head = (store.path / "backup/head").rename(store.path / "head")
    refused(attempt(BINARY, "backup", "list", "--config", cluster[1].config), "backup/head is missing")
    head.rename(store.path / "backup/head")
    # A pack may also have chunks that this backup or this node does not need.
    file.write_bytes(bytes(byte ^ 1 for byte in intact))
    refused(attempt(BINARY, "tier", "verify", "--config", cluster[1].config), file.name)
    refused(cluster.restore(1, "--execute", "--force", *chosen), f"{file.name} in the object store is corrupt")
    refused(attempt(BINARY, "start", "--config", cluster[1].config), "coreline restore")
    file.write_bytes(intact)


def check(cluster: BackedUp, ledger: Ledger, events: Events, table: dict[bytes, bytes], backup_time: float) -> None:
    counts = Counter(int(value) for topic in ("ledger", "audit") for value in cluster.values(topic))
    assert set(counts.values()) == {len(LEDGER)}, f"transactions in part: {[item for item in counts.items() if item[1] != len(LEDGER)]}"
    assert not any(number % 5 == 0 for number in counts), "an aborted transaction is visible"
    assert {number for number, at in ledger.committed.items() if at < backup_time} <= set(counts) and max(ledger.committed) in counts
    assert set(ledger.committed) - set(counts), "the disaster has lost nothing, so the drill shows nothing"
    found = {(message.partition(), message.offset(), message.value()) for message in read(cluster.client, "events", 2)}
    old = {(partition, offset, value) for at, partition, offset, value in events.acknowledged if at < backup_time}
    assert old and old <= found, "events have lost their offsets"
    for schema, name in {tuple(json.loads(value or b"")[1:]) for _, _, value in old}:
        assert name in http(cluster.port(cluster.brokers[0]) + 2, f"/schemas/ids/{schema}")
    values = Counter(value for _, _, value in found)
    assert Counter(cluster.values("copies")) == values, "the copier has skipped or repeated an event"
    assert set(cluster.values("forwarded")) >= set(values), "the forwarder has skipped an event"
    assert cluster.values("history") == [*HISTORY, b"behind the open transaction"]
    last = {message.key(): message.value() for message in read(cluster.client, "table", 1)}
    assert {key: value for key, value in last.items() if value} == table
    assert "doomed" not in cluster.run("topic", "list")


def main(store: Directory | S3) -> None:
    cluster = BackedUp("node", store, [1, 2, 3], [1, 2, 3])
    cluster.format(*cluster.ids)
    cluster.begin()
    step("load")
    if isinstance(store, S3):
        store.fault_share = 0.02
    table, client = prepare(cluster), cluster.client
    metadata, slow = cluster.metadata(), Transactional(client, "slow").producer
    ledger, events, copier, forwarder = Ledger(client), Events(client, cluster.port(1) + 2), Copier(client), Forwarder(client)
    applications = [ledger, events, copier, forwarder]
    for application in applications:
        application.start()
    slow.begin_transaction()
    for producer, value in ((slow, b"open"), (Producer(client), b"behind the open transaction")):
        producer.produce("history", value)
        assert producer.flush(180) == 0
    advance(applications, 100 if IS_LONG else 5)
    cluster.wait_for_backup()
    assert 0 <= cluster.backup_age() < 60

    step("one node fails, after which the backups are partial, and then all disks are lost")
    cluster.kill(3)
    advance(applications, 5)
    cluster.run("topic", "delete", "doomed")
    until("the deletion is noted", lambda: "doomed" in str(json.loads(cluster.restore(1, "--json").stdout)["left_out"]))
    partial = until("there is a partial backup", lambda: cluster.tier("status")["backup"]["partial"])
    assert "single-0 from offset" in cluster.restore(1, "--backup", partial["name"]).stdout
    backup_time = cluster.tier("status")["backup"]["time_ms"] / 1000
    listed = json.loads(attempt(BINARY, "backup", "list", "--config", cluster[1].config, "--json").stdout)
    states = [backup["state"] for backup in listed["backups"]]
    assert states.count("complete") == 1 and "kept" in states and states[-1] == "partial", listed
    assert any(backup["writes"] for backup in listed["backups"]) and listed["requests_per_month"] > 4 * 30 * 86_400_000 / 300, listed
    assert time.time() - backup_time - 0.01 <= cluster.backup_age() <= time.time() - backup_time + 0.01
    refused(cluster.restore(1, "--execute", "--force"), "LOST: the newer records in the partial backup")
    chosen = ["--backup", listed["backups"][states.index("complete")]["name"]]
    refused(cluster.restore(1, "--execute", "--force", *chosen), "expected a new or an empty directory")
    advance(applications, 5)
    cluster.kill(1, 2)
    for node in cluster.nodes.values():
        shutil.rmtree(node.data)

    step("restore")
    print(cluster.restore(1).stdout if IS_LONG else "", end="")
    if isinstance(store, Directory):
        corrupt_restore(cluster, store, chosen)
    until("the old cluster counts as dead", lambda: not json.loads(cluster.restore(1, "--json").stdout)["warning"])
    cluster.restore_all(*chosen)
    assert "already restored" in cluster.restore(2, "--execute").stderr
    assert sum(file.stat().st_size for file in HOME.glob("node1/0/history-0/*.log")) < 1000, "old records were downloaded"
    cluster.begin()

    step("the same clients go on")
    advance(applications, 10)
    try:
        slow.commit_transaction(180)
        raise AssertionError("a transaction that the restore has aborted was committed")
    except KafkaException as error:
        assert error.args[0].txn_requires_abort(), error
    ledger.stop()
    events.stop()
    last = {value for _, _, _, value in events.acknowledged[-2:]}
    until("all events are copied", lambda: all(last <= set(cluster.values(topic)) for topic in ("copies", "forwarded")))
    copier.stop()
    forwarder.stop()
    check(cluster, ledger, events, table, backup_time)
    assert cluster.metadata() == metadata
    cluster.wait_for_backup()
    verified = cluster.tier("verify")
    assert verified["problems"] == [] and verified["backup"]["restored_nodes"] is None, verified

    # From three nodes to one with two disks, and from there to four brokers with a separate controller.
    for name, brokers, controllers, disks in [("single", [7], [], 2), ("large", [1, 2, 4, 5], [9], 1)] if IS_LONG else []:
        step(f"a restore to {len(brokers)} brokers while the cluster still runs")
        old, cluster = cluster, BackedUp(name, store, brokers, controllers, disks)
        refused(cluster.restore(brokers[0], "--execute"), "may still be running")
        cluster.restore_all("--force")
        fenced, producer = cluster.tier("status")["partitions"], Producer(old.client)
        producer.produce("history", b"written to the old cluster")
        assert producer.flush(180) == 0
        until("the old cluster is fenced", lambda old=old: "stop this one" in old[old.brokers[0]].output())  # type: ignore[misc]
        assert cluster.tier("status")["partitions"] == fenced
        cluster.begin()
        check(cluster, ledger, events, table, backup_time)
        assert cluster.metadata() == metadata
        cluster.wait_for_backup()
        assert cluster.tier("verify")["problems"] == []
        old.close()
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
