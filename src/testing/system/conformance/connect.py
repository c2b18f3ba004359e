"""Runs Kafka Connect and MirrorMaker against a broker: python connect.py HOST:PORT OTHER_HOST:PORT REST_PORT DIRECTORY.

A standalone and a distributed worker take the lines of a file to a topic, and from there to another file. MirrorMaker copies a topic of
the other broker, with its settings and with the offsets of a group. Prints what a user observes, which must be the same on every broker.
Fails if a program logs an error. With one more argument, a distributed worker copies lines until standard input ends, while somebody
restarts the brokers. Environment: CLASSPATH with Kafka's jars, REPLICAS of all topics (1), WITHIN_S (280), and CORELINE_COMMAND_CONFIG
if the brokers are secure: a file with the settings of their clients.
"""
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource, NewTopic, ResourceType

from system.conformance.commits import commit

OWN, OTHER, REST_PORT, HOME = sys.argv[1], sys.argv[2], int(sys.argv[3]), Path(sys.argv[4])
# Somebody restarts the brokers.
RESTARTS = len(sys.argv) > 5
REPLICAS = int(os.environ.get("REPLICAS", 1))
# For the whole program. Only turns a hang into a failure.
DEADLINE = time.monotonic() + int(os.environ.get("WITHIN_S", 280))
QUICK_JVM = "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
LINES = [f"line {number}" for number in range(300)]
INTERNAL = "cn-configs", "cn-offsets", "cn-status"
PARTITIONS, RECORDS, GROUP = 2, 50, "mm-billing"
BEGIN_MS = int(time.time() * 1000)
CLIENT_FILE = os.environ.get("CORELINE_COMMAND_CONFIG")
# Workers hand these settings on to some of their clients only. The others have them as defaults (Defaults.java).
SECURITY = dict(line.split("=", 1) for line in Path(CLIENT_FILE).read_text().splitlines()) if CLIENT_FILE else {}
own, other = AdminClient({"bootstrap.servers": OWN}), AdminClient({"bootstrap.servers": OTHER})


def say(*words):
    print(*words, flush=True)


class Program:
    """A program of Kafka that runs until it is stopped."""
    running = []

    def __init__(self, name, main, *files):
        self.name, self.log = name, HOME / f"{name}.log"
        with self.log.open("a") as log:
            self.process = subprocess.Popen(["java", *QUICK_JVM, main, *files], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.running.append(self)

    def stop(self):
        self.process.terminate()
        self.process.wait(max(1, DEADLINE - time.monotonic()))
        self.running.remove(self)
        lines = self.log.read_text().splitlines()
        # Log4j's own line says that it has no settings. MirrorMaker may still use a client that it has just closed.
        expected = ["AdminClient is closing"]
        if RESTARTS:
            # A sink commits again if its coordinator has just moved, which it learns by the refusal: also from Kafka.
            expected.append("RetriableCommitFailedException")
        errors = [line for line, cause in zip(lines, [*lines[1:], ""])
                  if "ERROR" in line and "StatusLogger" not in line and not any(known in cause for known in expected)]
        if errors:
            sys.exit(f"{self.name} logs errors, see {self.log}:\n" + "\n".join(errors[:3]))
        say(f"{self.name}: no errors")


def eventually(what, ask):
    """Repeats a question until the answer is true, and returns that. The programs must run meanwhile."""
    while not (found := ask()):
        for program in Program.running:
            if program.process.poll() is not None:
                sys.exit(f"{program.name} has ended, see {program.log}")
        if time.monotonic() > DEADLINE:
            sys.exit(f"waited in vain: {what}")
        time.sleep(0.1)
    return found


def properties(name, settings):
    """Writes a file for a program."""
    path = HOME / f"{name}.properties"
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return str(path)


# ---- topics and groups ----

def create(admin, name, partitions, settings):
    admin.create_topics([NewTopic(name, partitions, 1, config=settings)])[name].result()
    eventually(f"{name} is known", lambda: name in admin.list_topics(timeout=10).topics)


def set_of_topic(admin, name):
    """Returns the settings that somebody has made for a topic."""
    resource = ConfigResource(ResourceType.TOPIC, name)
    found = admin.describe_configs([resource])[resource].result().values()
    return {entry.name: entry.value for entry in found if entry.source == ConfigSource.DYNAMIC_TOPIC_CONFIG.value}


def describe(name):
    return name, len(own.list_topics(timeout=10).topics[name].partitions), sorted(set_of_topic(own, name).items())


def committed(group, topic, partitions=1):
    """Returns where a group is in each partition; a negative number where it has committed nothing."""
    consumer = Consumer({"bootstrap.servers": OWN, "group.id": group})
    found = consumer.committed([TopicPartition(topic, partition) for partition in range(partitions)], timeout=30)
    consumer.close()
    return [place.offset for place in found]


# ---- Connect ----

def worker_settings(more):
    converter = "org.apache.kafka.connect.storage.StringConverter"
    # The other way to find plugins reads all jars.
    return {"bootstrap.servers": OWN, "key.converter": converter, "value.converter": converter, "offset.flush.interval.ms": 500,
            "plugin.discovery": "service_load", **SECURITY, **more}


def connectors(name):
    """Returns the settings of two connectors: from a file to the topic of this name, and from there to another file."""
    (HOME / f"{name}.in").write_text("".join(line + "\n" for line in LINES))
    source = {"name": f"{name}-source", "connector.class": "FileStreamSource", "file": str(HOME / f"{name}.in"), "topic": name,
              "topic.creation.default.partitions": 1, "topic.creation.default.replication.factor": REPLICAS,
              "topic.creation.default.retention.ms": 86400000}
    sink = {"name": f"{name}-sink", "connector.class": "FileStreamSink", "file": str(HOME / f"{name}.out"), "topics": name}
    return source, sink


def arrived(name, lines):
    """Waits until a sink has written all lines and committed them."""
    output = HOME / f"{name}.out"
    eventually(f"{output} has {len(lines)} lines", lambda: output.exists() and output.read_text().count("\n") >= len(lines))
    eventually(f"the sink of {name} has committed", lambda: committed(f"connect-{name}-sink", name) == [len(lines)])
    say(f"{name}: {len(lines)} lines arrived as they were:", output.read_text().splitlines() == lines)


def start_standalone():
    # The sink might ask for the topic first, and the broker would then create it without these settings.
    create(own, "cn-alone", 1, {"retention.ms": "-1"})
    settings = worker_settings({"offset.storage.file.filename": HOME / "alone.offsets", "listeners": "http://127.0.0.1:0"})
    files = [properties(connector["name"], connector) for connector in connectors("cn-alone")]
    return Program("standalone", "org.apache.kafka.connect.cli.ConnectStandalone", properties("alone", settings), *files)


def start_distributed():
    settings = {"group.id": "cn-workers", "listeners": f"http://127.0.0.1:{REST_PORT}"}
    for topic, use in zip(INTERNAL, ("config", "offset", "status")):
        settings |= {f"{use}.storage.topic": topic, f"{use}.storage.replication.factor": REPLICAS}
    return Program("distributed", "org.apache.kafka.connect.cli.ConnectDistributed", properties("workers", worker_settings(settings)))


def rest(path, body=None):
    """Returns the worker's answer; nothing while it starts, or is busy with its group."""
    connection = http.client.HTTPConnection("127.0.0.1", REST_PORT, timeout=30)
    try:
        # Where brokers are secure, `socket.create_connection` logs in.
        connection.sock = socket.socket()
        connection.sock.settimeout(connection.timeout)
        connection.sock.connect((connection.host, connection.port))
        connection.request("POST" if body else "GET", path, body and json.dumps(body), {"Content-Type": "application/json"})
        answer = connection.getresponse()
        text = answer.read().decode()
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()
    if answer.status == 400:
        sys.exit(f"the worker refuses {path}: {text}")
    return json.loads(text) if answer.status < 300 else None


def add_connector(settings):
    name = settings["name"]
    # Look first: the answer to an earlier call may have been lost.
    eventually(f"{name} is accepted", lambda: rest(f"/connectors/{name}") or rest("/connectors", {"name": name, "config": settings}))
    eventually(f"{name} runs", lambda: states(name) == ["RUNNING", "RUNNING"])


def states(name):
    """Returns the states of a connector and its tasks."""
    status = rest(f"/connectors/{name}/status")
    return [part["state"] for part in (status["connector"], *status["tasks"])] if status else []


def connect_files():
    """Starts a source and a sink in the distributed worker. Returns the files of both."""
    source, sink = ({key: str(value) for key, value in connector.items()} for connector in connectors("cn-shared"))
    add_connector(source)
    eventually("the source creates its topic", lambda: "cn-shared" in own.list_topics(timeout=10).topics)
    add_connector(sink)
    return Path(source["file"]), Path(sink["file"])


def test_distributed(worker):
    source, _ = connect_files()
    arrived("cn-shared", LINES)
    eventually("the source's position is stored", lambda: position("cn-shared-source") == source.stat().st_size)
    worker.stop()
    # Another worker finds connectors and positions in the internal topics.
    more = LINES + ["the last line"]
    with source.open("a") as file:
        file.write(more[-1] + "\n")
    worker = start_distributed()
    arrived("cn-shared", more)
    worker.stop()
    for topic in ("cn-shared", *INTERNAL):
        say(*describe(topic))


def test_restarts():
    worker = start_distributed()
    source, sink = connect_files()
    lines, going_on = list(LINES), threading.Thread(target=sys.stdin.read, daemon=True)
    going_on.start()
    with source.open("a") as file:
        while going_on.is_alive():
            lines.append(f"line {len(lines)}")
            file.write(lines[-1] + "\n")
            file.flush()
            time.sleep(0.05)  # limits the load
    # Some may come twice: without transactions, a worker writes a line again if it does not know what became of it.
    eventually("all lines arrive", lambda: sink.exists() and set(lines) <= set(sink.read_text().splitlines()))
    say(f"{len(lines)} lines arrived while brokers were restarted")
    worker.stop()


def position(connector):
    """Returns how much of its file a source has read, as the worker has stored it."""
    found = rest(f"/connectors/{connector}/offsets")
    return found["offsets"][0]["offset"]["position"] if found and found["offsets"] else None


# ---- MirrorMaker ----

def start_mirror():
    """Fills a topic of the other broker, and starts a MirrorMaker that copies it."""
    create(other, "mm-orders", PARTITIONS, {"retention.ms": "86400001", "max.message.bytes": "500000"})
    producer = Producer({"bootstrap.servers": OTHER})
    for number in range(PARTITIONS * RECORDS):
        place = {"partition": number % PARTITIONS, "timestamp": BEGIN_MS + number}
        producer.produce("mm-orders", f"value {number}", f"key {number}", headers=[("number", str(number))], **place)
    assert producer.flush(60) == 0
    consumer = Consumer({"bootstrap.servers": OTHER, "group.id": GROUP})
    commit(consumer, [TopicPartition("mm-orders", partition, RECORDS) for partition in range(PARTITIONS)])
    consumer.close()

    settings = {"clusters": "other,own", "other.bootstrap.servers": OTHER, "own.bootstrap.servers": OWN, "replication.factor": 1,
                "other->own.enabled": "true", "other->own.topics": "mm-orders", "other->own.groups": GROUP,
                # Otherwise it also runs in the other direction.
                "own->other.emit.heartbeats.enabled": "false", "heartbeats.replication.enabled": "false",
                "sync.group.offsets.enabled": "true", "own.offset.flush.interval.ms": 500,
                "plugin.discovery": "service_load", "own.plugin.discovery": "service_load", **SECURITY}
    for use in ("checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "config.storage", "offset.storage", "status.storage"):
        settings[f"{use}.replication.factor"] = 1
    # It looks for new topics, too: right after it has made one, another node of a cluster may not know that yet.
    for task in ("emit.checkpoints", "sync.group.offsets", "sync.topic.configs", "refresh.topics"):
        settings[f"{task}.interval.seconds"] = 1
    return Program("mirror", "org.apache.kafka.connect.mirror.MirrorMaker", properties("mirror", settings))


def copied_records(partition):
    consumer = Consumer({"bootstrap.servers": OWN, "group.id": "mm-reader"})
    consumer.assign([TopicPartition("other.mm-orders", partition, OFFSET_BEGINNING)])
    found = []

    def read():
        found.extend(message for message in consumer.consume(RECORDS - len(found), timeout=1) if not message.error())
        return len(found) >= RECORDS
    eventually(f"partition {partition} is copied", read)
    consumer.close()
    return found


def test_mirror(mirror):
    eventually("the topic is copied", lambda: "other.mm-orders" in own.list_topics(timeout=10).topics)
    say(*describe("other.mm-orders"))
    for partition in range(PARTITIONS):
        records = copied_records(partition)
        for record in (records[0], records[-1]):
            say(partition, record.offset(), record.key(), record.value(), record.headers(), record.timestamp()[1] - BEGIN_MS)
        say("in order:", [record.value() for record in records] == [b"value %d" % n for n in range(partition, PARTITIONS * RECORDS, PARTITIONS)])
    changed = ConfigEntry("retention.ms", "86400002", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.TOPIC, "mm-orders", incremental_configs=[changed])
    other.incremental_alter_configs([resource])[resource].result()
    eventually("a changed setting is copied", lambda: set_of_topic(own, "other.mm-orders").get("retention.ms") == changed.value)
    eventually("the group's offsets are copied", lambda: committed(GROUP, "other.mm-orders", PARTITIONS) == [RECORDS] * PARTITIONS)
    say("settings and offsets follow")
    mirror.stop()


def main():
    # All at once: most of the time they wait.
    standalone, distributed, mirror = start_standalone(), start_distributed(), start_mirror()
    arrived("cn-alone", LINES)
    standalone.stop()
    test_distributed(distributed)
    test_mirror(mirror)


# `timeout` ends this program so. The others may wait for ever for a broker that is gone.
signal.signal(signal.SIGTERM, lambda *_: sys.exit("asked to end"))
try:
    test_restarts() if RESTARTS else main()
finally:
    for left in Program.running:
        left.process.kill()
