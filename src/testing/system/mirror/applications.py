"""The drill of src/docs/migration.md: 5 applications move from a secured Kafka cluster one by one, and one is rolled back.

It runs the commands and scripts of that page, with the addresses of its own clusters. test_drills.py starts it:
    applications.py DIRECTORY
"""

import json
import os
import re
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import requests
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicCollection
from confluent_kafka.admin import AdminClient
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from harness import clients
from harness.nodes import BINARY, SMALL_MEMORY, Cluster, attempt, reserve_ports, run, until

TOP, HOME = Path(__file__).parents[4], Path(sys.argv[1])
PAGE = (TOP / "src/docs/migration.md").read_text()
# Connect moves before the application whose topic it reads.
NAMES = ["events", "connect", "payments", "shop", "jobs"]
TOPICS = ["payments-in", "payments-out", "shop-orders", "shop-customers", "shop-joined", "connect-lines", "jobs-queue", "events-avro"]
SCRAM, LOGIN = "SCRAM-SHA-512", "org.apache.kafka.common.security.scram.ScramLoginModule required"
SETTINGS = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    # Only the controllers' listeners have anonymous clients.
    "super.users=User:admin;User:ANONYMOUS",
    "inter.broker.listener.name=SASL_PLAINTEXT",
    "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    f"sasl.enabled.mechanisms={SCRAM}",
    f"sasl.mechanism.inter.broker.protocol={SCRAM}",
    f'listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config={LOGIN} username="admin" password="admin-secret";',
    "auto.create.topics.enable=false",
    "default.replication.factor=3",
    "group.initial.rebalance.delay.ms=0",
    *(f"{topic}.num.partitions=2" for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")),
]
PORT = reserve_ports(8)
KAFKA, KAFKA_REGISTRY, CONNECT = f"127.0.0.1:{PORT}", f"http://127.0.0.1:{PORT + 6}", f"http://127.0.0.1:{PORT + 7}"
new = Cluster(HOME, *SETTINGS, SMALL_MEMORY, "coreline.cores=1", "coreline.journal.preallocate=off", protocol="SASL_PLAINTEXT")
CORELINE, REGISTRY = new.address(1), f"http://{new.address(1, 3)}"
ADDRESSES = {"kafka-1:9092": KAFKA, "coreline-1:9092": CORELINE, "http://registry:8081": KAFKA_REGISTRY, "http://coreline-1:8081": REGISTRY}
began, running = time.monotonic(), {}


def say(text):
    print(f"{time.monotonic() - began:4.0f} s: {text}", flush=True)


def blocks(heading):
    """Returns the code of a section of the page, block by block."""
    section = re.split(r"\n##+ ", PAGE.split(f"# {heading}\n")[1])[0]
    return [re.sub(f"(?m)^{indent}", "", code) for indent, code in re.findall(r"(?ms)^( *)```sh\n(.*?)^ *```", section)]


def localized(code):
    for name, address in ADDRESSES.items():
        code = code.replace(name, address)
    return code


def shell(code):
    say(code.strip())
    subprocess.run(["bash", "-euo", "pipefail", "-c", localized(code)], check=True, timeout=600, stdin=subprocess.DEVNULL)


def at(servers, *words, **more):
    return run(BINARY, *words, "--bootstrap-server", servers, **more)


def client(user, servers, **more):
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": SCRAM, "sasl.username": user, "sasl.password": f"{user}-secret"}
    return {"bootstrap.servers": servers, "log_level": 0, **login, **{key.replace("_", "."): value for key, value in more.items()}}


def lines(name):
    return (HOME / name).read_text().splitlines() if (HOME / name).exists() else []


def note(name, line):
    with (HOME / name).open("a") as file:
        print(line, file=file)


def records(topic, servers, *flags):
    return at(servers, "consume", topic, "--exit", "--isolation-level", "read_committed", *flags).splitlines()


def spawn(*words, **more):
    process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *map(str, words)], text=True, **more)
    cleanup.callback(process.kill)
    return process


class Repeated(threading.Thread):
    """Repeats a step until it is stopped, and then calls `close`."""

    def __init__(self, step, close=lambda: None):
        super().__init__(daemon=True)
        self.step, self.close, self.ends = step, close, threading.Event()
        self.start()

    def run(self):
        while not self.ends.wait(0.4):
            self.step()
        self.close()

    def stop(self):
        self.ends.set()
        self.join()


class Events:
    """Writes and reads Avro with Confluent's serializers. Each start adds a field to the schema, and every fourth transaction aborts."""

    CONTEXT, starts, count = SerializationContext("events-avro", MessageField.VALUE), 0, 0

    def __init__(self, servers):
        Events.starts += 1
        registry = {"url": KAFKA_REGISTRY} if servers == KAFKA else {"url": REGISTRY, "basic.auth.user.info": "events:events-secret"}
        self.fields = {f"added{n}": n for n in range(Events.starts)}
        fields = [{"name": "text", "type": "string"}, *({"name": name, "type": "int", "default": 0} for name in self.fields)]
        schema = json.dumps({"type": "record", "name": "Event", "fields": fields})
        self.encode = AvroSerializer(SchemaRegistryClient(registry | {"timeout": 60}), schema)
        self.decode = AvroDeserializer(SchemaRegistryClient(registry | {"timeout": 60}))
        self.producer = Producer(client("events", servers, transactional_id="events-writer"))
        self.producer.init_transactions(180)
        # When it closes, librdkafka would commit the offsets of prefetched transaction markers, and so skip the records before them.
        self.consumer = Consumer(client("events", servers, group_id="events", auto_offset_reset="earliest", enable_auto_commit=False))
        self.consumer.subscribe(["events-avro"])
        self.parts = {"reading": Repeated(self.read, self.consumer.close), "writing": Repeated(self.write)}

    def write(self):
        Events.count += 1
        text = f"event {Events.count} with {len(self.fields)}"
        self.producer.begin_transaction()
        self.producer.produce("events-avro", self.encode({"text": text, **self.fields}, self.CONTEXT), key=text)
        self.producer.flush(180)
        if Events.count % 4 == 0:
            return self.producer.abort_transaction(180)
        self.producer.commit_transaction(180)
        note("events.sent", text)

    def read(self):
        for record in self.consumer.consume(100, 0.2):
            assert not record.error(), record.error()
            event = self.decode(record.value(), self.CONTEXT)
            assert event["text"].endswith(f" with {len(event) - 1}"), f"{event} was decoded by another schema"
            note("events.got", event["text"])
            self.consumer.commit(record, asynchronous=False)


def tell(verb, name, servers=""):
    """Starts or stops an application, or a part of it."""
    global events
    if name != "events":
        print(verb, name, servers, file=java.stdin, flush=True)
        assert java.stdout.readline() == "done\n", f"the Java applications have ended; see {HOME}/java.log"
    elif verb == "start":
        events = Events(servers)
    else:
        for part, thread in events.parts.items():
            if verb in ("stop", f"stop-{part}"):
                thread.stop()
    if verb == "start":
        running[name] = servers


def results(name):
    """Returns pairs of what an application has been given, and what it has made of that."""
    assert java.poll() is None, f"the Java applications have ended; see {HOME}/java.log"
    sent, servers = lines(f"{name}.sent"), running[name]
    if name == "connect":
        return [(sent, records("connect-lines", servers)), (lines("payments.sent"), lines("connect.got"))]
    if name in ("payments", "shop"):
        return [(sent, records("payments-out", servers) if name == "payments" else records("shop-joined", servers, "--format", "key-value"))]
    return [(sent, lines(f"{name}.got"))]


def await_progress():
    """Waits until every application has processed something new."""
    counts = lambda name: [len(got) for _, got in results(name)]
    for name, before in {name: counts(name) for name in running}.items():
        until(f"{name} makes progress", lambda: all(now > then for now, then in zip(counts(name), before)), 300, 1)


def stop_with_backlog(name):
    if name != "connect":
        tell("stop-reading", name)
        sent = len(lines(f"{name}.sent"))
        until(f"{name} has a backlog", lambda: len(lines(f"{name}.sent")) > sent + 3)
    tell("stop", name)


def move(name):
    commands = "".join(blocks("Move an application")).splitlines()
    assert len(commands) <= 3
    flags = dict(re.findall(r"(?m)^\| `(\w+)`: .*? \| `(--.*?)` \|", PAGE))
    *before, last = (command.replace(flags["payments"], "FLAGS").replace("payments", name).replace("FLAGS", flags[name]) for command in commands)
    for command in before:
        shell(command)
    stop_with_backlog(name)
    shell(last)
    tell("start", name, CORELINE)
    await_progress()


def register(servers, subject, name):
    at(servers, "schema", "register", subject, "-", input=json.dumps({"type": "fixed", "name": name, "size": 1}))
    return json.loads(at(servers, "schema", "show", subject, "--json"))["id"]


def roll_back():
    schemas, commands, forget = blocks("Roll back an application")
    (HOME / "copy-schemas").write_text(localized(schemas))
    # The rollback does not import this one, and the source must not assign its id.
    ids = [register(KAFKA, "early-there", "A"), register(CORELINE, "early-here", "B")]
    stop_with_backlog("events")
    # An operator may repeat them after an interruption.
    shell(commands), shell(commands)
    assert sorted(records("events-avro", KAFKA, "--format", "key-value")) == sorted(records("events-avro", CORELINE, "--format", "key-value"))
    tell("start", "events", KAFKA)
    await_progress()
    ids += [register(CORELINE, "late-here", "C"), register(KAFKA, "late-there", "D"), register(KAFKA, "later-there", "E")]
    assert len(set(ids)) == len(ids), ids
    shell(forget)
    until("the topic is mirrored again", lambda: '"events-avro"' in at(CORELINE, "mirror", "describe", "old", "--json"))
    until(
        "the copy is the same",
        lambda: attempt(BINARY, "mirror", "verify", "old", "--topic", "events-avro", "--source-config", "mirror.properties").returncode == 0,
    )


def permissions(servers):
    """Returns what each user may do, as the brokers tell that user."""
    found = set()
    for user in NAMES:
        admin, ask = AdminClient(client(user, servers)), {"include_authorized_operations": True, "request_timeout": 60}
        topics = admin.describe_topics(TopicCollection([*TOPICS, "_schemas", "__schemas_local_1_101_a"]), **ask)
        groups = admin.describe_consumer_groups([f"{name}-unused" for name in NAMES], **ask)
        for name, described in {**topics, **groups, "the cluster": admin.describe_cluster(**ask)}.items():
            try:
                found |= {(user, operation.name, name) for operation in described.result().authorized_operations or ()}
            except KafkaException as error:
                assert error.args[0].code() in (KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.GROUP_AUTHORIZATION_FAILED), error
        for name in NAMES:
            described = attempt(BINARY, "transaction", "describe", f"{name}-unused", "--bootstrap-server", servers, "--command-config", f"{user}.properties")
            if "AUTHORIZATION_FAILED" not in described.stderr:
                found.add((user, "DESCRIBE", f"the transactional id {name}-unused"))
    return found


def rules(servers):
    return [sorted(at(servers, kind, "list").split("\n")) for kind in ("acl", "quota")]


def start_clusters():
    (HOME / "bin").mkdir()
    for name in "coreline", "kafka-configs":
        (HOME / "bin" / name).symlink_to(BINARY)
    for name, user in {"kafka": "admin", "coreline": "admin", **{user: user for user in ["mirror", *NAMES]}}.items():
        jaas = f'sasl.jaas.config={LOGIN} username="{user}" password="{user}-secret";'
        (HOME / f"{name}.properties").write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={SCRAM}\n{jaas}\n")
        (HOME / f"{name}.password").write_text(f"{user}-secret\n")
    (HOME / "coreline.netrc").write_text("machine 127.0.0.1 login admin password admin-secret\n")
    os.chdir(HOME)
    os.environ.update(PATH=f"{HOME}/bin:{os.environ['PATH']}", no_proxy="127.0.0.1", CORELINE_COMMAND_CONFIG=str(HOME / "coreline.properties"))
    users = [f"{SCRAM}=[name={user},password={user}-secret]" for user in ["admin", "mirror", *NAMES]]
    kafka = os.environ | {"KAFKA_NODES": "3", "PROTOCOL": "SASL_PLAINTEXT", "SCRAM_USERS": " ".join(users)}
    # Brokers of a loaded machine must not be fenced.
    for words in ["format", str(PORT), *SETTINGS, "broker.session.timeout.ms=60000", "controller.quorum.fetch.timeout.ms=20000"], *(["run", n] for n in "123"):
        subprocess.run([TOP / "scripts/kafka", *words], env=kafka, check=True)
    new.format_flags = ["--add-scram", users[0]]
    new[1].configure(f"coreline.http.listener={REGISTRY}")
    new.format(*new.ids), new.spawn(*new.ids)
    for servers in KAFKA, CORELINE:
        until(f"{servers} has 3 brokers", lambda: attempt(BINARY, "topic", "create", "t", "--dry-run", "--bootstrap-server", servers).returncode == 0, 400, 1)
    spawn(BINARY, "registry", "--bootstrap-server", KAFKA, "--listener", KAFKA_REGISTRY)


def prepare_kafka():
    def allow(user, operations, *resource, verb="add"):
        at(KAFKA, "acl", verb, "--allow-principal", f"User:{user}", *(f"--operation={each}" for each in operations.split()), *resource)

    at(KAFKA, "topic", "create", *TOPICS, "--partitions", "2")
    at(KAFKA, "produce", "shop-customers", "--key-separator", ":", input="".join(f"c{n}:name of c{n}\n" for n in range(5)))
    for name in NAMES:
        prefixed = ["--resource-pattern-type", "prefixed"]
        allow(name, "Read Write Create Delete DescribeConfigs", "--topic", f"{name}-", *prefixed)
        allow(name, "Read", "--group", name, *prefixed)
        allow(name, "Write", "--transactional-id", f"{name}-", *prefixed)
    allow("connect", "Read", "--topic", "payments-out"), allow("jobs", "Read", "--topic", "payments-out")
    allow("mirror", "Read DescribeConfigs", "--topic", "*"), allow("mirror", "Describe DescribeConfigs", "--group", "*")
    allow("mirror", "Describe DescribeConfigs", "--cluster")
    at(KAFKA, "quota", "set", "--user", "payments", "producer_byte_rate=1000000")
    group = ["--entity-type", "groups", "--entity-name", "jobs", "--add-config", "share.auto.offset.reset=earliest"]
    run("kafka-configs", "--bootstrap-server", KAFKA, "--command-config", "kafka.properties", "--alter", *group)
    return lambda: allow("jobs", "Read", "--topic", "payments-out", verb="remove")


def add_connectors():
    source = {"connector.class": "FileStreamSource", "file": str(HOME / "connect.sent"), "topic": "connect-lines"}
    sink = {"connector.class": "FileStreamSink", "file": str(HOME / "connect.got"), "topics": "payments-out"}
    for name, settings in ("source", source), ("sink", sink):
        until(f"the {name} is added", lambda: requests.put(f"{CONNECT}/connectors/{name}/config", json=settings, timeout=120).ok, 300, 1)


def check_results():
    for name in NAMES:
        until(f"{name} has processed everything", lambda: all(set(sent) <= set(got) for sent, got in results(name)), 300, 1)
        for sent, got in results(name):
            surplus = Counter(got) - Counter(sent)
            assert set(got) == set(sent) and (name == "jobs" or not surplus), f"{name} has too much: {surplus}"
            say(f"{name}: {len(sent)} records, {surplus.total()} repeated")


def end_with_thread(error):
    sys.excepthook(error.exc_type, error.exc_value, error.exc_traceback)
    os._exit(1)


threading.excepthook = end_with_thread
with new, ExitStack() as cleanup:
    start_clusters()
    revoke = prepare_kafka()
    program = clients.java("Applications", "-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
    java = spawn(*program, HOME, PORT + 7, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=(HOME / "java.log").open("w"))
    note("connect.sent", "line 0")
    feeder = Repeated(lambda: note("connect.sent", f"line {len(lines('connect.sent'))}"))
    for name in NAMES:
        tell("start", name, KAFKA)
    add_connectors()
    await_progress()
    say("the applications run at Kafka")

    setup, *prepare = blocks("Start the mirror")
    os.environ.update(re.findall(r"(CORELINE_\w+)=(\S+)", localized(setup)))
    *start, verify = prepare
    for code in start:
        shell(code)
    has_caught_up = lambda topics: len(topics) > len(TOPICS) and all(topic["state"] == "mirroring" for topic in topics)
    until("all topics are mirrored", lambda: has_caught_up(json.loads(at(CORELINE, "mirror", "describe", "old", "--json"))["topics"]))
    shell(verify)
    until("the ACLs are copied", lambda: rules(CORELINE) == rules(KAFKA))
    revoke()
    before = permissions(KAFKA)
    assert {("connect", "READ", "payments-out"), ("jobs", "READ", "jobs-unused"), ("shop", "DESCRIBE", "the transactional id shop-unused")} <= before
    assert ("jobs", "READ", "payments-out") not in before and ("jobs", "DESCRIBE", "the transactional id shop-unused") not in before

    for name in NAMES:
        move(name)
        if name == "connect":
            roll_back()
    feeder.stop()
    for name in set(NAMES) - {"connect"}:
        tell("stop-writing", name)
    check_results()
    after = permissions(CORELINE)
    assert after == before, f"gained: {after - before}; lost: {before - after}"
    assert rules(CORELINE) == rules(KAFKA)
    say(f"the users have the same {len(after)} permissions")
    for name in NAMES:
        tell("stop", name)
    shell("".join(blocks("Finish the migration")))
    say("passed")
