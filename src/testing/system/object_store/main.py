"""Tiered storage with three nodes and librdkafka: main.py DIRECTORY directory|s3|gcs|azure. See test_tier.py."""

import json
import os
import shutil
import sys
import time
import warnings
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic
from harness.nodes import BINARY, Cluster, attempt, http_get, must, until
from system.object_store.raw import list_offset
from harness.stores.stores import PREFIX, S3, Azure, Directory, Gcs, Proxied

HOME, KIND = Path(sys.argv[1]), sys.argv[2]
SETTINGS = {
    # The nodes derive their roles from the voters.
    "process.roles": None,
    "coreline.journal.bytes": 16 << 20,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "min.insync.replicas": 2,
    "log.segment.bytes": 1 << 20,
    "log.segment.delete.delay.ms": 100,
    "remote.log.manager.task.interval.ms": 100,
}
cluster = Cluster(HOME, SETTINGS)
CONFIG = cluster[1].config
CLIENT = {"bootstrap.servers": cluster.servers, "log_level": 0, "reconnect.backoff.max.ms": 500}
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "1"}
# Later than the transaction markers, which searches by time find, too.
FIRST_TIME = int(time.time() * 1000) + 3_000_000
BEGAN = time.monotonic()
warnings.filterwarnings("ignore", "alter_configs has been deprecated")


def step(text):
    print(f"{time.monotonic() - BEGAN:5.1f} s  {KIND}: {text}", flush=True)


def tool(name, *words):
    return attempt(f"kafka-{name}", "--bootstrap-server", cluster.servers, *words)


def retried(what, action):
    """Repeats an idempotent request until it succeeds: leaders change, and the store has faults."""

    def once():
        try:
            return [action()]
        except KafkaException as error:
            print(f"  {what}: {error.args[0].name()}; retrying", flush=True)

    return until(what, once)[0]


def special_offset(topic, which):
    def ask():
        lines = tool("get-offsets", "--topic", topic, "--time", which).stdout.split()
        return lines and [int(lines[0].split(":")[2])]

    return until(f"{topic} has the offset {which}", ask)[0]


def tier(action):
    def ask():
        output = attempt(BINARY, "tier", action, "--config", CONFIG, "--json").stdout
        return output and json.loads(output)

    return until(f"tier {action} works", ask)


def manifest(topic):
    return next((partition for partition in tier("status")["partitions"] if partition["topic"] == topic), None)


def metric(name):
    pages = (http_get(cluster.address(n, 2), "/metrics") for n in cluster.running)
    return sum(float(line.split()[-1]) for page in pages for line in page.splitlines() if line.startswith(name))


def alter(admin, topic, settings):
    entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in settings.items()]
    [future] = admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=entries)]).values()
    future.result(60)


def is_refused(action, expected):
    try:
        action()
    except KafkaException as error:
        assert expected in error.args[0].str(), error
        return error.args[0].code() == KafkaError.INVALID_CONFIG
    return False


class Log:
    """A topic with one partition, and all that was written to it."""

    def __init__(self, admin, name, settings, **placement):
        admin.create_topics([NewTopic(name, 1, config=settings, **(placement or {"replication_factor": 3}))])[name].result(60)
        self.admin, self.name, self.records, self.aborted = admin, name, {}, set()

    def write(self, transactions):
        """Each transaction has 300 KB, and every third is aborted."""
        producer = Producer({**CLIENT, "transactional.id": self.name, "batch.size": 50_000, "transaction.timeout.ms": 600_000})
        producer.init_transactions(180)
        for number in range(transactions):
            producer.begin_transaction()
            written = []
            for index in range(len(self.records), len(self.records) + 30):
                value = f"{index:010}".encode() * 1000
                producer.produce(self.name, value, timestamp=FIRST_TIME + index, on_delivery=lambda error, message: written.append((error, message)))
            assert producer.flush(180) == 0 and not any(error for error, _ in written), written
            self.records.update({message.offset(): (message.timestamp()[1], message.value()) for _, message in written})
            if number % 3 == 1:
                self.aborted.update(message.offset() for _, message in written)
                producer.abort_transaction(180)
            else:
                producer.commit_transaction(180)

    def consumer(self, **settings):
        return Consumer({**CLIENT, "group.id": "check", "enable.auto.commit": False, "auto.offset.reset": "error", "check.crcs": True, **settings})

    def check(self, first, isolation="read_committed", position=None, **settings):
        """Reads from the log start, or from `position`, and expects exactly the records from offset `first` on."""
        hidden = self.aborted if isolation == "read_committed" else ()
        expected = [(offset, *record) for offset, record in sorted(self.records.items()) if offset >= first and offset not in hidden]
        consumer, found = self.consumer(**{"isolation.level": isolation, "fetch.wait.max.ms": 100, **settings}), []
        if position is None:
            position = special_offset(self.name, "earliest")
        consumer.assign([TopicPartition(self.name, 0, position)])
        while not found or found[-1][0] < expected[-1][0]:
            message = consumer.poll(180)
            assert message is not None and (not message.error() or message.error().code() == KafkaError.KAFKA_STORAGE_ERROR), message and message.error()
            if not message.error():
                found.append((message.offset(), message.timestamp()[1], message.value()))
        consumer.close()
        assert found == expected, f"{len(found)} records from {found[0][0]} on, expected {len(expected)} from {expected[0][0]} on"

    def state(self):
        return retried("metadata", lambda: self.admin.list_topics(self.name, 30)).topics[self.name].partitions[0]

    def local_bytes(self, n):
        try:
            return sum(file.stat().st_size for file in (cluster[n].data / f"{self.name}-0").glob("*.log"))
        except FileNotFoundError:
            return self.local_bytes(n)

    def wait_until_tiered(self):
        """At most two segments stay local."""
        until("old records have left the leader's disk", lambda: special_offset(self.name, "earliest-local") > max(self.records) - 230)
        until("old records have left all disks", lambda: all(self.local_bytes(n) < 3 << 20 for n in cluster.running))


def settings_are_checked(admin):
    def create(settings):
        return lambda: admin.create_topics([NewTopic("refused", 1, 3, config={**TIERED, **settings})])["refused"].result(60)

    assert is_refused(create({"cleanup.policy": "compact"}), "without compact")
    assert is_refused(create({"retention.ms": "5", "local.retention.ms": "6"}), "must not exceed")
    assert is_refused(create({"remote.log.copy.disable": "true"}), "to be -2 or equal")


def cold_reads(log):
    log.wait_until_tiered()
    assert special_offset(log.name, "earliest") == 0
    assert special_offset(log.name, "latest-tiered") + 1 >= special_offset(log.name, "earliest-local")
    until("the tiered offsets agree", lambda: special_offset(log.name, "latest-tiered") + 1 == list_offset(cluster.port(log.state().leader), log.name, -6))
    log.check(0)
    log.check(0, "read_uncommitted")
    # Small fetches begin in the middle of blocks, also right after abort markers.
    log.check(65, position=65, **{"max.partition.fetch.bytes": 60_000})
    consumer = log.consumer()
    for offset in (0, 70, 200, max(log.records)):
        asked = [TopicPartition(log.name, 0, log.records[offset][0])]
        assert retried("a search by time", lambda asked=asked: consumer.offsets_for_times(asked, 60))[0].offset == offset
    consumer.close()
    assert special_offset(log.name, "max-timestamp") == max(log.records)
    for name in ("remotefetchbytes_total", "remotecopybytes_total", "remotelogsizebytes"):
        assert metric(f'kafka_server_brokertopicmetrics_{name}{{topic="{log.name}"}}') > 5 << 20
    assert metric(f'kafka_log_log_logendoffset{{topic="{log.name}"') > 0 == metric(f'kafka_log_log_logstartoffset{{topic="{log.name}"')


def share_group(log):
    """A share group skips ahead to the log start offset, which must not be the start of the local part."""
    words = ("--share", "queue", "--offset", "beginning", "--max-messages", len(log.records), "--exit")
    consumed = cluster.run("consume", log.name, *words)
    assert sorted(line[:10] for line in consumed.split()) == sorted(value[:10].decode() for _, value in log.records.values())


def outage(log, store):
    store.set_down(True)
    log.write(9)
    until("uploads fail", lambda: metric("coreline_remote_failing_partitions") > 0)
    local_start = special_offset(log.name, "earliest-local")
    assert local_start < max(log.records) - 270
    log.check(local_start, position=local_start)
    store.set_down(False)
    log.wait_until_tiered()


def replaced_disk(log):
    leader = until("there is a leader", lambda: (n := log.state().leader) > 0 and n)
    cluster.kill(leader)
    until("another node leads", lambda: log.state().leader not in (leader, -1))
    log.check(0)
    shutil.rmtree(cluster[leader].data)
    cluster.format(leader)
    cluster.start(leader)
    until("the new replica is in sync", lambda: cluster.is_healthy() and leader in log.state().isrs)
    assert log.local_bytes(leader) < 3 << 20

    def leads():
        tool("leader-election", "--election-type", "preferred", "--all-topic-partitions")
        return log.state().leader == log.state().replicas[0]

    until("the preferred replica leads", leads)
    log.write(6)
    log.wait_until_tiered()
    log.check(0)


def skipping_uploaded_records(admin: AdminClient) -> None:
    """With KIP-1023, an empty follower does not copy what the leader has both on its disk and in the store, and can still lead."""
    entry = ConfigEntry("follower.fetch.last.tiered.offset.enable", "true", incremental_operation=AlterConfigOpType.SET)
    log = Log(admin, "kept", {"remote.storage.enable": "true"}, replica_assignment=[[1]])
    [future] = admin.incremental_alter_configs([ConfigResource("broker", "1", incremental_configs=[entry])]).values()
    future.result(60)
    log.write(15)
    until("the closed segments are uploaded", lambda: special_offset(log.name, "latest-tiered") > max(log.records) - 120)
    assert special_offset(log.name, "earliest-local") == 0
    (HOME / "plan.json").write_text(json.dumps({"version": 1, "partitions": [{"topic": log.name, "partition": 0, "replicas": [2]}]}))
    must(tool("reassign-partitions", "--execute", "--reassignment-json-file", HOME / "plan.json"))
    until("the new replica leads", lambda: log.state().leader == 2)
    assert special_offset(log.name, "earliest-local") > max(log.records) - 120
    log.check(0)
    admin.delete_topics([log.name])[log.name].result(60)


def restart(admin):
    """All nodes are killed. A topic with a single replica and several partitions is then read with one consumer."""
    admin.create_topics([NewTopic("single", 6, 1, config={**TIERED, "local.retention.ms": "1", "message.timestamp.type": "LogAppendTime"})])["single"].result(
        60
    )
    producer, expected = Producer({**CLIENT, "enable.idempotence": True}), {(index % 6, index // 6, b"%d" % index) for index in range(600)}
    for partition, _, value in sorted(expected):
        producer.produce("single", value, partition=partition)
    assert producer.flush(180) == 0
    until("idle partitions are uploaded", lambda: [p["local_start_offset"] for p in tier("status")["partitions"] if p["topic"] == "single"] == [100] * 6)
    cluster.kill(*cluster.ids)
    (HOME / "empty").mkdir()
    # As a startup script does.
    cluster.format_flags = ["--ignore-formatted"]
    cluster.format(*cluster.ids)
    cluster.spawn(2, 3)
    for url, problem in (("", "is tiered"), (f"file://{HOME}/empty", "has never used this location")):
        refused = attempt(BINARY, "start", "--config", CONFIG, f"--override={PREFIX}url={url}")
        assert refused.returncode == 2 and problem in refused.stdout + refused.stderr, refused
    cluster.start(1)
    until("the cluster is healthy", cluster.is_healthy)
    consumer, found = Consumer({**CLIENT, "group.id": "check", "auto.offset.reset": "error", "enable.auto.commit": False}), set()
    consumer.assign([TopicPartition("single", partition, 0) for partition in range(6)])
    while found != expected:
        message = consumer.poll(180)
        assert message is not None and (not message.error() or message.error().code() == KafkaError.KAFKA_STORAGE_ERROR), message and message.error()
        found |= set() if message.error() else {(message.partition(), message.offset(), message.value())}
        assert found <= expected
    consumer.close()
    admin.delete_topics(["single"])["single"].result(60)
    until("the deleted topic has left the store", lambda: manifest("single") is None)


def retention(admin, log):
    [deleted] = retried("DeleteRecords", lambda: [future.result(60) for future in admin.delete_records([TopicPartition(log.name, 0, 100)]).values()])
    assert deleted.low_watermark == special_offset(log.name, "earliest") == 100
    log.check(100)
    consumer = log.consumer()
    consumer.assign([TopicPartition(log.name, 0, 99)])
    assert "out of range" in consumer.poll(180).error().str()
    consumer.close()
    # Objects expire as a whole, so these must not be in one with the old records.
    log.write(12)
    log.wait_until_tiered()
    alter(admin, log.name, {"retention.bytes": str(3 << 20)})
    until("retention has deleted records", lambda: special_offset(log.name, "earliest") > 100)
    first = special_offset(log.name, "earliest")
    assert sum(len(value) for offset, (_, value) in log.records.items() if offset >= first) >= 3_100_000
    until("the expired objects are gone", lambda: all(partition["verified"]["orphans"] == 0 for partition in tier("verify")["partitions"]))
    problems = tier("verify")["problems"]
    assert not problems, problems


def corruption(store):
    file = max(store.path.rglob("*.data"))
    intact = file.read_bytes()
    file.write_bytes(intact[:5000] + bytes([intact[5000] ^ 1]) + intact[5001:])
    verified = attempt(BINARY, "tier", "verify", "--config", CONFIG)
    assert verified.returncode == 1 and file.name in verified.stderr, verified
    file.write_bytes(intact)
    stray = file.parents[2] / "00000000-0000-0000-0000-000000000007_0" / file.parent.name / file.name
    stray.parent.mkdir(parents=True)
    assert tier("verify")["problems"] == [], "an empty folder is what the cleanup of a deleted topic leaves"
    stray.write_bytes(intact)
    assert "has no manifest" in attempt(BINARY, "tier", "verify", "--config", CONFIG).stderr
    stray.unlink()


def refused_start(settings, expected):
    overrides = {"log.dirs": HOME / "other", "coreline.cores": 1, "coreline.journal.bytes": 16 << 20}
    overrides |= {"listeners": "PLAINTEXT://127.0.0.1:0", "coreline.http.listener": "127.0.0.1:0"}
    started = attempt(BINARY, "start", *(f"--override={key}={value}" for key, value in {**overrides, **settings}.items()))
    assert started.returncode == 2 and expected in started.stdout + started.stderr, started


def cloud_settings(store: Proxied) -> None:
    if KIND != "gcs":
        refused_start({**store.settings, PREFIX + "secret.access.key": "d3Jvbmc="}, "403")
    store.ignores_conditions = True
    refused_start({**store.settings, PREFIX + "url": store.settings[PREFIX + "url"] + "2"}, "conditional writes are required")
    store.ignores_conditions = False


def instance_credentials(store):
    # The only source of credentials in this environment is the mock.
    environment = {"AWS_METADATA_ENDPOINT": store.metadata}
    without_keys = [f"--override={key}={value}" for key, value in store.settings.items() if "access.key" not in key]
    assert "no credentials" in attempt(BINARY, "tier", "status", *without_keys, env=environment).stderr and store.metadata_requests == 0
    allowed = attempt(BINARY, "tier", "status", *without_keys, f"--override={PREFIX}instance.credentials=true", env=environment)
    assert allowed.returncode == 0 and store.metadata_requests > 0, allowed


def switching_off(admin, log, store):
    assert is_refused(lambda: alter(admin, log.name, {"remote.storage.enable": "false"}), "remote.log.delete.on.disable=true")
    alter(admin, log.name, {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true", "retention.bytes": "-1"})
    until("the records in the store are given up", lambda: manifest(log.name)["state"] == "deleted")
    until("the log begins at its local start", lambda: special_offset(log.name, "earliest") == special_offset(log.name, "earliest-local"))
    first = special_offset(log.name, "earliest")
    alter(admin, log.name, TIERED)
    log.write(9)
    log.wait_until_tiered()
    log.check(first)
    # Without a pause, the leader may not even see that tiering was off. Replacing all settings must keep the generation.
    first = special_offset(log.name, "earliest-local")
    alter(admin, log.name, {"remote.storage.enable": "false"})
    [future] = admin.alter_configs([ConfigResource("topic", log.name, set_config=TIERED)]).values()
    future.result(60)
    until("the log begins at its local start again", lambda: special_offset(log.name, "earliest") >= first)
    until("the old objects are gone", lambda: manifest(log.name)["state"] != "deleted" and manifest(log.name)["log_start_offset"] >= first)
    log.check(special_offset(log.name, "earliest"))
    admin.delete_topics([log.name])[log.name].result(60)
    until("the deleted topic has left the store", lambda: (status := tier("status"))["partitions"] == status["problems"] == [])
    if KIND == "directory":
        left = [file for file in store.path.rglob("[!.]*") if file.is_file()]
        witnesses = [file for file in left if file.parent.parent.name == "witnesses"]
        assert {file.name for file in witnesses} <= {str(n) for n in cluster.nodes}, witnesses
        assert sorted(file.name for file in left if file not in witnesses) == ["cluster", "owner"], left


def main(store):
    for n, node in cluster.nodes.items():
        node.configure(store.settings, {"coreline.cores": min(1 + n % 2, len(os.sched_getaffinity(0))), "coreline.http.listener": cluster.address(n, 2)})
    cluster.format(*cluster.ids)
    cluster.start(*cluster.ids)
    until("the cluster is healthy", cluster.is_healthy)
    admin = AdminClient(CLIENT)
    step("settings, and a second cluster")
    settings_are_checked(admin)
    until("the cluster owns the store", lambda: tier("status"))
    refused_start(store.settings, f"belongs to cluster {cluster.cluster_id}")
    if KIND == "s3":
        instance_credentials(store)
    if KIND != "directory":
        cloud_settings(store)
        store.fault_share = 0.1
    step("an existing topic is switched on")
    log = Log(admin, "orders", {})
    log.write(21)
    alter(admin, log.name, TIERED)
    cold_reads(log)
    share_group(log)
    step("an outage of the store")
    outage(log, store)
    step("failover, and a replaced disk")
    replaced_disk(log)
    skipping_uploaded_records(admin)
    step("a restart of all nodes")
    restart(admin)
    step("DeleteRecords and retention")
    retention(admin, log)
    if KIND == "directory":
        corruption(store)
    step("switching off and on; deleting the topic")
    switching_off(admin, log, store)
    step("passed")


store = {"directory": Directory, "s3": S3, "gcs": Gcs, "azure": Azure}[KIND](HOME)
with closing(store), cluster:
    main(store)
