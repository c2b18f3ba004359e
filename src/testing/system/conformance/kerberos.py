"""Clients that log in by Kerberos (GSSAPI), at Kafka and at Coreline: /usr/bin/python3 kerberos.py DIRECTORY PORT.

Starts a Kerberos server of its own on 127.0.0.1, then the two brokers, one after the other. Java's client, librdkafka
(confluent-kafka) and Coreline's own tool log in at both: as different users, with a wrong key, and with a ticket for another
service. Then three nodes of Coreline log in at each other, and a fourth mirrors Kafka.
Ends with an error if the brokers let in others, or call them otherwise,
or if Coreline starts with another keytab than its settings name.
Uses eight ports from PORT on. Files are below DIRECTORY, also logs and keys.
Environment: KAFKA (path of scripts/kafka) and what that needs; NODES; CORELINE_BIN, built with the feature gssapi.
"""
import difflib
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

DIRECTORY, PORT = Path(sys.argv[1]).resolve(), int(sys.argv[2])
KAFKA, CORELINE = [os.environ["KAFKA"]], [os.environ["NODES"]]
PLAIN, CONTROLLER, SECURE, KERBEROS = PORT, PORT + 1, PORT + 2, PORT + 7
REALM = "HERE.TEST"
# The module's options for both sides; brokers know themselves as kafka/localhost.
MODULE = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true"
# Users with two parts in their names are written in capital letters.
RULES = "RULE:[2:$1@$0](.*@HERE.TEST)s/@.*//U,DEFAULT"
SETTINGS = """
[libdefaults]
  default_realm = {realm}
  dns_lookup_kdc = false
  dns_lookup_realm = false
  dns_canonicalize_hostname = true
  rdns = true
  udp_preference_limit = 1
[realms]
  {realm} = {{
    kdc = 127.0.0.1:{port}
  }}
[domain_realm]
  localhost = {realm}
"""
SERVER_SETTINGS = """
[kdcdefaults]
  kdc_listen = 127.0.0.1:{port}
  kdc_tcp_listen = 127.0.0.1:{port}
[realms]
  {realm} = {{
    database_name = {directory}/principal
    key_stash_file = {directory}/stash
    acl_file = {directory}/acl
  }}
[logging]
  kdc = FILE:{directory}/kdc.log
  default = FILE:{directory}/other.log
"""


def run(*command, **options):
    """Runs a command to its end. Returns what it prints."""
    done = subprocess.run([*map(str, command)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **options)
    if done.returncode != 0 and options.get("check") is not False:
        sys.exit(f"{command[0]} has failed:\n{done.stdout}")
    return done.stdout


def eventually(what, condition, seconds=60):
    """Returns the first result that is not false."""
    end = time.monotonic() + seconds
    while not (result := condition()):
        if time.monotonic() > end:
            sys.exit(f"waited {seconds} s for {what}")
        time.sleep(0.05)
    return result


# ---- the Kerberos server ----

def keytab(name):
    return DIRECTORY / f"{name}.keytab"


def add(principal, file):
    """Adds a principal with a new key, which is in a file then."""
    run("kadmin.local", "-r", REALM, "-q", f"addprinc -randkey {principal}")
    run("kadmin.local", "-r", REALM, "-q", f"ktadd -k {keytab(file)} {principal}")
    if not keytab(file).exists():
        sys.exit(f"kadmin.local has made no key of {principal}")


def is_open(port):
    with socket.socket() as tried:
        return tried.connect_ex(("127.0.0.1", port)) == 0


def start_kerberos():
    for name, text in [("krb5.conf", SETTINGS), ("kdc.conf", SERVER_SETTINGS)]:
        (DIRECTORY / name).write_text(text.format(realm=REALM, port=KERBEROS, directory=DIRECTORY))
    os.environ.update(
        PATH=os.environ["PATH"] + ":/usr/sbin", KRB5_CONFIG=str(DIRECTORY / "krb5.conf"), KRB5_KDC_PROFILE=str(DIRECTORY / "kdc.conf"),
        KRB5_KTNAME=str(keytab("brokers")),
        JAVA_TOOL_OPTIONS=f"-Djava.security.krb5.conf={DIRECTORY / 'krb5.conf'}")
    run("kdb5_util", "create", "-s", "-r", REALM, "-P", "for a test")
    for principal, file in [("kafka/localhost", "brokers"), ("other/localhost", "other"), ("alice", "alice"), ("bob/laptop", "bob"),
                            ("mallory", "mallory")]:
        add(principal, file)
    # Another key than in the file.
    run("kadmin.local", "-r", REALM, "-q", "cpw -randkey mallory")
    server = subprocess.Popen(["krb5kdc", "-n", "-r", REALM], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    eventually("the Kerberos server", lambda: is_open(KERBEROS))
    return server


# ---- clients ----

def properties(name, principal, service="kafka"):
    """Writes the settings of Java's client for a user. Returns their file."""
    file = DIRECTORY / f"{name}.{service}.properties"
    file.write_text("\n".join([
        "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=GSSAPI", f"sasl.kerberos.service.name={service}",
        f'sasl.jaas.config={MODULE} keyTab="{keytab(name)}" principal="{principal}@{REALM}";', "default.api.timeout.ms=30000", ""]))
    return file


def seen(output):
    """Returns what a tool says of its user: the name that the broker has for it, or why it is not let in."""
    named, refused = sorted(set(re.findall(r"User:\S+", output))), re.search("Authentication failed during.*GSSAPI", output)
    return " ".join(named) or (refused[0] if refused else "no login")


def by_tool(tool, name, principal, service="kafka"):
    """Creates a delegation token: the tool prints whose it is."""
    # Coreline's tool finds them by the environment.
    own = {"KRB5_CLIENT_KTNAME": str(keytab(name)), "KRB5CCNAME": "MEMORY:tool"}
    output = run(*tool, "tool", "delegation-tokens", "--bootstrap-server", f"localhost:{SECURE}", "--create", "--max-life-time-period", "-1",
                 "--command-config", properties(name, principal, service), check=False, env={**os.environ, **own})
    with open(DIRECTORY / "tools.log", "a") as log:
        log.write(f"{tool} {name} {service}:\n{output}\n")
    return seen(output)


def librdkafka(name, principal, port, service="kafka"):
    """Returns the settings of librdkafka for a user. Each has a place of its own for its tickets."""
    os.environ["KRB5CCNAME"] = f"FILE:{DIRECTORY}/{name}.{service}.tickets"
    return {"bootstrap.servers": f"localhost:{port}", "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "GSSAPI",
            "sasl.kerberos.service.name": service, "sasl.kerberos.keytab": str(keytab(name)), "sasl.kerberos.principal": f"{principal}@{REALM}"}


def send(config, topic):
    """Sends a record. Returns 'delivered', or the name of the error."""
    outcome = []
    producer = Producer({**config, "message.timeout.ms": 30_000, "acks": "all"})
    producer.produce(topic, b"by Kerberos", on_delivery=lambda error, _: outcome.append(error.name() if error else "delivered"))
    producer.flush(60)
    return outcome[0] if outcome else "no answer"


def read(config, topic):
    """Returns the first record of a topic."""
    consumer = Consumer({**config, "group.id": "g", "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    message = eventually("a record", lambda: consumer.poll(1))
    consumer.close()
    return message.error() or message.value().decode()


def refusal(config):
    """Returns the error of a client that must not get in."""
    errors = []
    producer = Producer({**config, "error_cb": errors.append})

    def refused():
        try:
            return ["it is let in"] if producer.list_topics(timeout=1) else []
        except KafkaException:
            producer.poll(0)
            return [str(error) for error in errors if error.name() == "_AUTHENTICATION"]

    text = eventually("a refusal", refused)[0]
    found = re.search("Authentication failed during.*GSSAPI", text)
    return found[0] if found else text


def observe():
    """Returns what clients see at the broker that runs."""
    alice = librdkafka("alice", "alice", SECURE)
    admin = AdminClient(alice)  # it must live until there is an answer
    admin.create_topics([NewTopic("t", 1, 1)])["t"].result(60)
    found = [f"librdkafka: {send(alice, 't')}, {read(alice, 't')}"]
    found.append(f"librdkafka, for another service: {refusal(librdkafka('alice', 'alice', SECURE, 'other'))}")
    for tool, title in [(KAFKA, "Kafka's tool"), (CORELINE, "Coreline's tool")]:
        for name, principal in [("alice", "alice"), ("bob", "bob/laptop"), ("mallory", "mallory")]:
            found.append(f"{title}, {name}: {by_tool(tool, name, principal)}")
        found.append(f"{title}, for another service: {by_tool(tool, 'alice', 'alice', 'other')}")
    return found


# ---- brokers ----

def module_of_brokers():
    return f'{MODULE} keyTab="{keytab("brokers")}" principal="kafka/localhost@{REALM}";'


def mirror() -> None:
    """Copies the topic of `observe` to a node of Coreline, which logs in as alice."""
    port, binary = PORT + 4, os.environ["CORELINE_BIN"]
    command = [binary, "mirror", "--bootstrap-server", f"127.0.0.1:{port}"]
    create = [*command, "create", "m", "--from", f"localhost:{SECURE}", "--source-config"]
    try:
        allowed = f"coreline.mirror.allowed.paths={keytab('alice').parent}"
        run(*CORELINE, "start", port, allowed, env={**os.environ, "KRB5_CLIENT_KTNAME": str(keytab("alice")), "KRB5CCNAME": "MEMORY:mirror"})
        if "KRB5_CLIENT_KTNAME" not in (said := run(*create, properties("bob", "bob/laptop"), check=False)):
            sys.exit(f"a mirror accepts another keytab than that of its brokers:\n{said}")
        run(*create, properties("alice", "alice"))
        eventually("the mirrored record", lambda: '"end": 1' in run(*command, "describe", "m", "--partitions", "--json"))
    finally:
        run(*CORELINE, "stop", check=False)


def one_broker(is_kafka):
    """Starts a broker with a second listener, for clients with a ticket. Returns what they see."""
    listeners = [f"PLAINTEXT://127.0.0.1:{PLAIN}", f"SASL_PLAINTEXT://127.0.0.1:{SECURE}"]
    if is_kafka:
        listeners.append(f"CONTROLLER://127.0.0.1:{CONTROLLER}")
    runner = KAFKA if is_kafka else CORELINE
    try:
        run(*runner, "start", PLAIN, f"listeners={','.join(listeners)}",
            f"advertised.listeners=PLAINTEXT://127.0.0.1:{PLAIN},SASL_PLAINTEXT://localhost:{SECURE}",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms=GSSAPI", "sasl.kerberos.service.name=kafka", f"sasl.kerberos.principal.to.local.rules={RULES}",
            f"listener.name.sasl_plaintext.gssapi.sasl.jaas.config={module_of_brokers()}", "delegation.token.secret.key=for-a-test",
            "group.initial.rebalance.delay.ms=0")
        found = observe()
        if is_kafka:
            mirror()
        return found
    finally:
        run(*runner, "stop", check=False)


def refused_start():
    """Returns what a node says whose environment has another keytab than its settings."""
    settings = [f"listeners=SASL_PLAINTEXT://127.0.0.1:{SECURE}", f"log.dirs={DIRECTORY / 'refused'}", "sasl.enabled.mechanisms=GSSAPI",
                f"sasl.jaas.config={module_of_brokers()}"]
    overrides = [part for setting in settings for part in ("--override", setting)]
    other = {**os.environ, "KRB5_KTNAME": str(keytab("other"))}
    return run(os.environ["CORELINE_BIN"], "start", *overrides, check=False, env=other, timeout=60)


def three_nodes():
    """Starts nodes that log in at each other, and writes a record to all of them."""
    both = ["sasl_plaintext", "controller"]
    # The tool that waits for them has their environment, so it logs in as they do.
    os.environ.update(CLUSTER="3", PROTOCOL="SASL_PLAINTEXT", CORELINE_COMMAND_CONFIG=str(properties("brokers", "kafka/localhost")),
                      KRB5_CLIENT_KTNAME=str(keytab("brokers")), KRB5CCNAME="MEMORY:nodes")
    try:
        run(*CORELINE, "start", PORT, "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=GSSAPI", "sasl.mechanism.inter.broker.protocol=GSSAPI", "sasl.mechanism.controller.protocol=GSSAPI",
            "security.inter.broker.protocol=SASL_PLAINTEXT", "sasl.kerberos.service.name=kafka",
            *[f"listener.name.{listener}.gssapi.sasl.jaas.config={module_of_brokers()}" for listener in both])
        alice = librdkafka("alice", "alice", PORT)
        admin = AdminClient(alice)
        admin.create_topics([NewTopic("t", 1, 3, config={"min.insync.replicas": "3"})])["t"].result(60)
        return send(alice, "t")
    finally:
        run(*CORELINE, "stop", check=False)


def main():
    # So that an interrupted run leaves nothing behind.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("interrupted"))
    shutil.rmtree(DIRECTORY, ignore_errors=True)
    DIRECTORY.mkdir(parents=True)
    os.environ.update(CORELINE_HOME=str(DIRECTORY / "coreline"), CLUSTER="1", KAFKA_NODES="1")
    server = start_kerberos()
    try:
        theirs, ours = one_broker(True), one_broker(False)
        print("\n".join(ours))
        # Whoever has the right key is let in, and nobody else.
        expected = ["delivered", "due to invalid credentials", "User:alice", "User:BOB", "no login", "due to invalid credentials"]
        wrong = [line for line, part in zip(theirs, expected) if part not in line]
        if theirs != ours or wrong:
            print(*difflib.unified_diff(theirs, ours, "at Kafka", "at Coreline", lineterm=""), *wrong, sep="\n")
            sys.exit(1)
        said = refused_start()
        if f"set KRB5_KTNAME={keytab('brokers')}, in" not in said:
            sys.exit(f"a node starts with another keytab, or does not say which one it needs:\n{said}")
        replicated = three_nodes()
        if replicated != "delivered":
            sys.exit(f"three nodes that log in at each other: {replicated}")
        print(f"{len(ours)} logins with the same end at both brokers, and three nodes that log in at each other")
    finally:
        server.terminate()
        server.wait()


main()
