"""Migrations through a mirror, with real clients: nothing may be lost, duplicated or read again."""

import re
import shlex
from contextlib import closing
from pathlib import Path

import pytest

from harness import clients, tools
from harness.nodes import BINARY, attempt, reserve_ports, run, until
from system.mirror.drill_sites import QUICK, Site, await_text

HERE = Path(__file__).parent
SECURITY = "org.apache.kafka.common.security"


@pytest.fixture
def source(programs, home):
    with closing(Site(programs, home / "source")) as site:
        yield site


@pytest.fixture
def target(programs, home):
    with closing(Site(programs, home / "target")) as site:
        yield site


@pytest.fixture
def drill(programs, home, source, target):
    """Moves transactions, a compacted topic, groups of the given protocols, Kafka Streams and schemas."""
    return lambda *protocols, **env: programs.run(*clients.java("Drill", "-Xmx512m"), source.address, target.address, home, *protocols, env=env)


def faults(*sites):
    """Returns shell commands that kill brokers. Each cluster has all its replicas again before it loses the next one."""
    loops = [f"until {shlex.quote(BINARY)} status --bootstrap-server {site.address}; do sleep 1; done" for site in sites]
    healthy = " && ".join(f"timeout 180 bash -c {shlex.quote(loop)}" for loop in loops)
    lines = []
    for node in 2, 3:
        lines.append("; ".join(site.kill_command(node) for site in sites))
        lines.append("; ".join([*(site.restart_command(node) for site in sites), healthy]))
    return "\n".join(lines)


def numbers(first, last):
    return "".join(f"{n}\n" for n in range(first, last + 1))


def properties(path, *lines):
    path.write_text("".join(f"{line}\n" for line in lines))
    return path


def pem(store, path):
    return [f"ssl.{store}.type=PEM", f"ssl.{store}.location={path}"]


def listeners(site, **addresses):
    """Returns Kafka's settings for further listeners, which are named after their protocols."""
    public = ",".join(f"{name}://{address}" for name, address in {"PLAINTEXT": site.address, **addresses}.items())
    protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL"
    return [f"listeners={public},CONTROLLER://{site.listener(1)}", f"advertised.listeners={public}", protocols]


@pytest.mark.jvm
@pytest.mark.rotating
def test_from_kafka(source, target, drill):
    source.start_kafka(1)
    target.start_coreline(1, "coreline.cores=2")
    drill("classic", "consumer")


@pytest.mark.jvm
@pytest.mark.long(minutes=4)
def test_from_kafka_with_failovers(source, target, drill):
    source.start_kafka(3, "default.replication.factor=3", "min.insync.replicas=2", "broker.session.timeout.ms=6000")
    target.start_coreline(3)
    drill("classic", "consumer", FAULTS=faults(source, target))


@pytest.mark.jvm
@pytest.mark.long(minutes=4)
def test_from_coreline_and_back(source, target, drill):
    source.start_coreline(3)
    target.start_coreline(3)
    drill("classic", "consumer", FAULTS=faults(source, target), BACK=1)


def test_reversal_after_a_forced_promotion(source, target):
    source.start_coreline(1)
    target.start_coreline(1)
    source.run("topic create orders")
    source.run("produce orders", input=numbers(1, 5))
    target.run("mirror create standby --from", source.address)
    target.awaits('"end": 5', "mirror describe standby --partitions --json")
    target.run("mirror pause standby")
    target.awaits("paused", "mirror describe standby --partitions --json")
    source.run("produce orders", input=numbers(6, 8))
    source.control("kill", 1)
    target.run("mirror promote standby --force")
    target.run("produce orders", input=numbers(101, 104))

    source.control("start")
    target.awaits("the source has 3 offsets that were not mirrored", "mirror describe standby")
    source.run("mirror reverse back --from", target.address)
    source.control("kill", 1)
    source.control("start")
    source.awaits("offsets 5 to 7 were never mirrored", "mirror describe back")
    target.awaits("reversed", "mirror describe standby")
    set_aside = run(BINARY, "log", "dump", "--print-data-log", *sorted(source.first_node.glob("data/orders-0.*-truncated/*.log")))
    assert re.findall("payload: (.*)", set_aside) == ["6", "7", "8"]
    source.awaits("mirroring", "mirror describe back")
    source.run("mirror verify back")
    source.run("mirror promote back")
    source.run("produce orders", input="105\n")
    assert source.run("consume orders --offset beginning --exit") == numbers(1, 5) + numbers(101, 105)
    source.refuses("has been promoted here since", "mirror reverse back --from", target.address)


@pytest.mark.jvm
@pytest.mark.long(minutes=2)
def test_from_old_kafka_with_zookeeper(request, programs, home, source, target, drill):
    port = reserve_ports()
    zookeeper = [f"dataDir={home}/zookeeper", f"clientPort={port}", "clientPortAddress=127.0.0.1", "admin.enableServer=false"]
    kafka = [f"listeners=PLAINTEXT://{source.address}", f"zookeeper.connect=127.0.0.1:{port}", "zookeeper.connection.timeout.ms=120000", f"log.dirs={home}/old"]
    kafka += ["offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", *QUICK]
    java = ["java", "-Xmx384m", *clients.QUICK, "-cp", clients.jars("kafka-2.8") / "*"]
    for main, settings in ("org.apache.zookeeper.server.ZooKeeperServerMain", zookeeper), ("kafka.Kafka", kafka):
        # A graceful shutdown would wait for ZooKeeper.
        request.addfinalizer(programs.spawn(*java, main, properties(home / f"{main}.properties", *settings)).kill)
    target.start_coreline(1)
    target.awaits("brokers: 1", "mirror plan --from", source.address)
    drill("classic")

    source.run("topic create ancient --config message.format.version=0.10.2")
    producer = f"tool console-producer --bootstrap-server {source.address} --topic ancient --producer-property enable.idempotence=false"
    run(clients.KAFKA, *producer.split(), input=numbers(1, 3))
    for expected in "stop at records of a format before Kafka 0.11: ancient", "message.format.version=0.10.2 is not supported", "about 1 s at 100.0 MiB/s":
        target.awaits(expected, "mirror plan --from", source.address)
    target.run("mirror create ancient --topics ancient --from", source.address)
    target.awaits("records of format v1", "mirror describe ancient")


def check_password_is_hidden(password, programs, home, target, page):
    programs.run(BINARY, "debug-bundle", "--bootstrap-server", target.address, cwd=home)
    metadata = [path for path in (target.first_node / "data/__cluster_metadata-0").rglob("*") if path.is_file()]
    shown = run("tar", "-xOf", *home.glob("*.tar.gz")) + target.run("mirror describe secure --json") + page
    shown += (target.first_node / "log").read_text() + run(BINARY, "log", "dump", *metadata)
    assert 'sasl.jaas.config": (hidden)' in shown, "the dump of the metadata lacks the link"
    assert password not in shown
    # The metadata stores it as a list of bytes.
    assert not re.search(", ?".join(map(str, password[:7].encode())), shown)


@pytest.mark.jvm
@pytest.mark.long(minutes=2)
def test_secure_source(programs, home, source, target):
    """TLS and SCRAM at the source; permissions, ACLs, quotas, schemas, metrics, the console, and secrets."""
    tools.apt("curl=curl")
    secure, http, metrics, password = source.listener(5), target.listener(5), target.listener(6), "correct-horse-battery"
    authorizer = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS;User:admin"]
    module = f"sasl.jaas.config={SECURITY}.scram.ScramLoginModule required"
    run(BINARY, "tls", "init", home / "tls", "--host", "127.0.0.1")
    server = ["sasl.enabled.mechanisms=SCRAM-SHA-512", f"listener.name.sasl_ssl.scram-sha-512.{module};", *pem("keystore", home / "tls/127.0.0.1.pem")]
    source.start_kafka(1, *authorizer, *listeners(source, SASL_SSL=secure), *server, users=f"SCRAM-SHA-512=[name=mirror,password={password}]")
    target.start_coreline(1, *authorizer, f"coreline.http.listener={http}", f"coreline.metrics.listener={metrics}", "coreline.metrics.token=token-of-the-drill")
    client = ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", *pem("truststore", home / "tls/ca.pem")]
    right = properties(home / "source.properties", *client, f'{module} username="mirror" password="{password}";')
    wrong = properties(home / "wrong.properties", *client, f'{module} username="mirror" password="wrong";')
    create = f"mirror create secure --from {secure} --source-config"
    curl = ["curl", "-s", "--noproxy", "*"]
    subjects, console = ([*curl, "-u", "admin:admin", f"http://{http}/{path}"] for path in ("subjects", "console/mirrors"))

    target.run("user create admin", input="admin\n")
    source.run("topic create orders")
    source.run("produce orders", input=numbers(1, 100))
    source.run("schema register orders-value -", input='"string"\n')
    source.run("quota set --user alice producer_byte_rate=1234567")
    source.run("acl add --allow-principal User:alice --topic orders --operation Write")
    source.run("acl add --allow-principal User:mirror --topic * --operation Describe")
    target.refuses("authentication of user mirror failed", create, wrong)
    target.refuses("Check the address and the security settings", "mirror create secure --from", secure)
    target.refuses("cannot mirror itself", "mirror create secure --from", target.address)
    target.awaits("READ on the topics _schemas, orders; DESCRIBE_CONFIGS on the topics _schemas, orders; DESCRIBE on the cluster", create, right)
    source.run("acl add --allow-principal User:mirror --topic * --operation Read --operation DescribeConfigs")
    source.run("acl add --allow-principal User:mirror --group * --operation Describe")
    source.run("acl add --allow-principal User:mirror --cluster --operation Describe --operation DescribeConfigs")
    target.run("acl add --allow-principal User:local --topic orders --operation Read")
    target.awaits("SCRAM passwords of these users, which `coreline user` can set: mirror", f"mirror plan --from {secure} --source-config", right)
    target.awaits("Mirror secure created", create, right)

    target.awaits("User:alice", "acl list")
    target.awaits("alice", "quota list")
    await_text("orders-value", lambda: attempt(*subjects))
    for sample in 'coreline_mirror_partitions{mirror="secure",state="fetching"} 2', 'coreline_mirror_lag_records{mirror="secure",topic="orders"} 0':
        await_text(sample, lambda: attempt(*curl, "--oauth2-bearer", "token-of-the-drill", f"http://{metrics}/metrics"))
    await_text(">mirroring<", lambda: attempt(*console))
    target.run("mirror verify secure --source-config", right)

    source.run("acl remove --allow-principal User:alice --topic orders --operation Write")
    until("the ACL is removed at the target", lambda: "User:alice" not in target.run("acl list"), pause=0.5)
    target.awaits("User:local", "acl list")

    # The link and its credentials survive a restart.
    target.control("stop")
    target.control("start")
    source.run("produce orders", input=numbers(1, 5))
    target.awaits('"end": 105', "mirror describe secure --partitions --json")
    check_password_is_hidden(password, programs, home, target, run(*console))

    target.refuses("still has read-only topics", "mirror delete secure")
    target.run("mirror promote secure --topic _schemas")
    target.run("schema register late-value -", input='"long"\n')
    target.run("mirror delete secure --delete-topics")
    assert "orders" not in target.run("topic list")
    await_text("late-value", lambda: attempt(*subjects))


@pytest.mark.jvm
@pytest.mark.long(minutes=1)
def test_logins(programs, home, source, target):
    """mTLS, PLAIN and OAuth at the source, `alter`, and --command-config in place of --source-config."""
    mtls, sasl, endpoint = source.listener(5), source.listener(6), reserve_ports()
    run(BINARY, "tls", "init", home / "tls", "--host", "127.0.0.1", "--client", "mirror")
    programs.spawn(HERE / "token_endpoint.py", endpoint, "mirror:right")
    trust, module = pem("truststore", home / "tls/ca.pem"), f"sasl.jaas.config={SECURITY}.plain.PlainLoginModule required"
    server = [
        "ssl.client.auth=required",
        "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
        f'listener.name.sasl_ssl.plain.{module} user_mirror="right";',
        f'listener.name.sasl_ssl.oauthbearer.sasl.jaas.config={SECURITY}.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="kafka";',
    ]
    source.start_kafka(1, *listeners(source, SSL=mtls, SASL_SSL=sasl), *trust, *pem("keystore", home / "tls/127.0.0.1.pem"), *server)
    target.start_coreline(1, f"coreline.mirror.allowed.paths={home}")
    certificate = properties(home / "mtls", "security.protocol=SSL", *trust, *pem("keystore", home / "tls/mirror.pem"))
    plain = properties(home / "plain", "security.protocol=SASL_SSL", *trust, "sasl.mechanism=PLAIN", f'{module} username="mirror" password="right";')
    tokens = [f"token.endpoint.url=http://127.0.0.1:{endpoint}/token", "client.credentials.client.id=mirror", "client.credentials.client.secret=right"]
    oauth = properties(home / "oauth", "security.protocol=SASL_SSL", *trust, "sasl.mechanism=OAUTHBEARER", *(f"sasl.oauthbearer.{end}" for end in tokens))

    source.run("topic create orders")
    target.refuses("pass it as --source-config", f"mirror create m --from {sasl} --command-config", plain)
    target.refuses("between two Coreline clusters", "mirror reverse m --from", source.address)
    target.run("mirror create m --from", source.address)
    for login, address, end in (certificate, mtls, 5), (plain, sasl, 10), (oauth, sasl, 15):
        wrong = properties(home / "wrong", *(line.replace("right", "wrong") for line in login.read_text().splitlines() if "keystore" not in line))
        target.refuses("Check the address and the security settings", f"mirror alter m --from {address} --source-config", wrong)
        target.run(f"mirror alter m --from {address} --source-config", login)
        target.awaits(f"Source:    {address}", "mirror describe m")
        source.run("produce orders", input=numbers(1, 5))
        target.awaits(f'"end": {end}', "mirror describe m --partitions --json")
        target.run("mirror verify m --source-config", login)
    target.run("mirror alter m --throttle 1000000")
    target.awaits('"throttle": 1000000', "mirror describe m --json")
    target.refuses("leads to cluster", "mirror alter m --from", target.address)
    target.run("mirror promote m")


@pytest.mark.jvm
@pytest.mark.long(minutes=8)
def test_applications(programs, home):
    """The commands of src/docs/migration.md: 5 applications leave 3 secured Kafka nodes one by one, and one returns."""
    programs.env |= {"KAFKA_NODE": home / "kafka", "KAFKA_QUICK": 1, "KAFKA_HEAP": "384m"}
    programs.run(HERE / "applications.py", home)
    programs.run(clients.KAFKA, "stop")
