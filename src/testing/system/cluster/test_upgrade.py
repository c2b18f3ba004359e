"""Upgrades a cluster of the previous release node by node under load, as upgrades.md describes it, and downgrades it again.

CORELINE_OLD_BIN names the binary of that release. The load is an idempotent producer with a consumer group, and a transactional
producer with a reader. Each must get on after each node, and no record may be lost, repeated, or read although it was aborted.
"""

import json
import os
import re
from contextlib import closing, contextmanager

import pytest

from harness.cases.founded import SMALL, Founded
from harness.checkers import clients
from harness.checkers.checker import History, Outcome, check
from harness.nodes import BINARY, SMALL_MEMORY, Cluster, Node, attempt, reserve_ports, run, until
from system.kubernetes import load

OLD = os.path.abspath(os.environ.get("CORELINE_OLD_BIN", ""))
NODES = 1, 2, 3
PROTECTED, LOWERED = "coreline.deletion.protection=true", "--override=log.retention.hours=1"

pytestmark = [
    pytest.mark.long(minutes=2),
    pytest.mark.skipif("CORELINE_OLD_BIN" not in os.environ, reason="needs the binary of the previous release in CORELINE_OLD_BIN"),
]


def version(binary):
    return run(binary, "--version").split()[1]


class Operator:
    """Runs commands with the flags that reach the cluster. `files` has the configuration file of each node."""

    def __init__(self, nodes, files, *flags):
        self.nodes, self.files, self.flags = nodes, files, flags

    def run(self, *words, input=""):
        return run(BINARY, *words, *self.flags, input=input)

    def await_health(self):
        def is_healthy():
            for node in self.nodes.values():
                node.check_running()
            done = attempt(BINARY, "status", "--json", *self.flags)
            return done.returncode == 0 and len(json.loads(done.stdout)["brokers"]) == len(NODES)

        until("coreline status finds no problem", is_healthy, pause=0.5)

    def replace(self, n, binary):
        self.nodes[n].stop()
        self.nodes[n].binary = binary
        assert f"coreline {version(binary)} ready on " in self.nodes[n].start().output()
        self.await_health()

    def upgrade(self, await_progress, *changes):
        """The check must announce each of `changes` for the first node."""
        for n in NODES:
            found = json.loads(self.run("config", "check", "--config", self.files[n], "--json"))
            assert found["errors"] == []
            assert n != NODES[0] or [part for part in changes if not any(part in change for change in found["changes"])] == [], found
            self.replace(n, BINARY)
            await_progress()

    def downgrade(self, await_progress):
        for n in NODES:
            self.replace(n, OLD)
            await_progress()
        run(OLD, "status", *self.flags)

    def replicas(self, topic):
        return {len(partition["replicas"]) for partition in json.loads(self.run("topic", "describe", topic, "--json"))[0]["partitions"]}

    def min_in_sync(self, topic):
        described = run("kafka-configs", "--describe", "--all", "--topic", topic, *self.flags)
        return int(re.search(r"^ +min\.insync\.replicas=(\d+)", described, re.M)[1])


@contextmanager
def applications(operator, settings):
    """Yields a function that waits until all have got on."""
    operator.run("topic", "create", load.TOPIC, "--partitions", load.PARTITIONS)
    operator.run("topic", "create", clients.TRANSACTIONAL, "--partitions", len(clients.LEADERS), "--replication-factor", 3)
    writer, last = clients.TransactionalWriter("payments", 20), clients.LastWriter("last writer", [clients.TRANSACTIONAL])
    readers = [clients.Reader(name, clients.TRANSACTIONAL) for name in ("live reader", "late reader")]
    everyone = [client.using(settings) for client in (writer, last, *readers)]
    orders = load.Load(settings)
    writer.start()
    readers[0].start()

    def progress():
        return orders.consumed, list(writer.transactions.values()).count(Outcome.DONE), sum(len(read.records) for read in readers[0].reads)

    def await_progress():
        before = progress()
        until("all applications get on", lambda: all(now >= then + 5 for now, then in zip(progress(), before)))

    await_progress()
    yield await_progress
    orders.finish()
    for part in [writer], [last], readers:
        clients.finish(part)
    assert [problem for client in everyone for problem in client.problems] == []
    reads = [read for reader in readers for read in reader.reads]
    assert check(History(writer.writes + last.writes, writer.transactions, reads, topics={}, told={}, led=set())) == []


@pytest.fixture
def old(home, binary):
    """A single node of the previous release that is not started yet."""
    node = Node(home, "node", SMALL_MEMORY, f"listeners=PLAINTEXT://127.0.0.1:{reserve_ports()}", "log.retention.hours=2000", binary=OLD)
    yield node
    node.end()


def errors(node, *flags):
    """Without flags, this is the check that the packages run."""
    done = attempt(BINARY, "config", "check", "--config", node.config, "--json", *flags)
    found = json.loads(done.stdout)["errors"]
    assert done.returncode == (2 if found else 0), done.stderr
    return found


def test_the_check_asks_the_node_for_the_retention_of_a_protected_topic(old):
    old.start().run("topic", "create", "orders", "--config", PROTECTED)
    assert errors(old) == []
    [error] = errors(old, LOWERED)
    assert "log.retention.ms=7200000000" in error and "'orders' is protected" in error

    old.stop()
    [error] = errors(old)
    assert "cannot tell" in error and ": orders." in error
    assert errors(old, "--override=log.retention.hours=-1") == [], "that deletes nothing"
    old.binary = BINARY
    old.start().stop()
    assert errors(old) == []

    # The downgrade leaves the note of 2000 hours.
    old.binary = OLD
    old.configure("log.retention.hours=3000")
    old.start().configure("log.retention.hours=2000")
    [error] = errors(old)
    assert "log.retention.ms=10800000000" in error and errors(old, "--bootstrap-server", old.address) == [error]


def test_the_check_does_not_believe_another_cluster_on_the_port(old, home):
    old.start().run("topic", "create", "orders", "--config", PROTECTED)
    old.stop()
    other = Node(home, "other", SMALL_MEMORY, f"listeners=PLAINTEXT://{old.address}", "log.retention.hours=1", binary=OLD)
    try:
        other.start()
        [error] = errors(old, LOWERED)
        assert "another cluster" in error
    finally:
        other.end()


def test_the_check_needs_a_login_only_for_a_topic_that_depends_on_the_file(old, home):
    module = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="example"'
    client = home / "client.properties"
    client.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={module};\n")
    login = "--command-config", client
    old.configure(
        f"listeners=SASL_PLAINTEXT://127.0.0.1:{reserve_ports()}",
        "sasl.enabled.mechanisms=PLAIN",
        f'listener.name.sasl_plaintext.plain.sasl.jaas.config={module} user_admin="example";',
    )
    old.start().run("topic", "create", "clicks", *login)
    old.run("topic", "create", "ledger", "--config", PROTECTED, "--config", "retention.ms=-1", *login)
    assert errors(old, LOWERED) == []
    old.stop()
    assert errors(old, LOWERED) == []

    old.start().run("topic", "create", "orders", "--config", PROTECTED, *login)
    [error] = errors(old)
    assert ": orders." in error and f"`--bootstrap-server {old.address}`" in error and "--command-config" in error
    for flags in login, (*login, "--bootstrap-server", old.address):
        assert errors(old, *flags) == []
        [error] = errors(old, LOWERED, *flags)
        assert "log.retention.ms=7200000000" in error


def test_a_cluster_with_default_settings(home, binary):
    with Cluster(home, SMALL_MEMORY) as cluster:
        for node in cluster.nodes.values():
            node.binary = OLD
            run(OLD, "storage", "format", "--cluster-id", cluster.cluster_id, "--config", node.config)
        cluster.start(*NODES)
        operator = Operator(cluster.nodes, {n: cluster[n].config for n in NODES}, "--bootstrap-server", cluster.servers)
        with applications(operator, {"bootstrap.servers": cluster.servers}) as await_progress:
            operator.upgrade(await_progress, "default.replication.factor=1", "min.insync.replicas=1")
            operator.run("topic", "create", "new")
            operator.run("produce", "new", "--acks", "all", input="kept\n")
            assert (operator.replicas("new"), operator.min_in_sync("new")) == ({3}, 2)
            assert (operator.replicas(load.TOPIC), operator.min_in_sync(clients.TRANSACTIONAL)) == ({1}, 1), "existing topics do not change"
            operator.downgrade(await_progress)
            assert operator.run("consume", "new", "--exit") == "kept\n"


def test_a_secured_cluster_from_cluster_init(home, binary):
    addresses = [f"127.0.0.1:{reserve_ports(4)}" for _ in NODES]
    with closing(Founded(home)) as cluster:
        settings = [f"--set={setting}" for setting in (*SMALL, "coreline.backup.interval.ms=5s")]
        run(OLD, "cluster", "init", cluster.directory, "--nodes", ",".join(addresses), "--backup", f"file://{home}/store", *settings)
        cluster.nodes = {n: Node(home, f"node{n}", binary=OLD, is_new=False) for n in NODES}
        cluster.start(*NODES)
        files = {n: cluster.folder(n) / "server.properties" for n in NODES}
        operator = Operator(cluster.nodes, files, "--bootstrap-server", ",".join(addresses), "--command-config", cluster.directory / "admin.properties")
        operator.await_health()

        operator.run("user", "create", "shop", input="example\n")
        for topic in load.TOPIC, clients.TRANSACTIONAL:
            operator.run("acl", "add", "--allow-principal", "User:shop", "--producer", "--consumer", "--topic", topic, "--group", "*")
        operator.run("acl", "add", "--allow-principal", "User:shop", "--operation", "Write", "--transactional-id", "payments")
        login = {"security.protocol": "sasl_ssl", "sasl.mechanisms": "SCRAM-SHA-512", "sasl.username": "shop", "sasl.password": "example"}
        login |= {"bootstrap.servers": ",".join(addresses), "ssl.ca.location": str(cluster.directory / "ca.pem")}
        shop = home / "shop.properties"
        shop.write_text("".join(f"{key}={value}\n" for key, value in login.items()))

        def check_protection(release):
            """Each node enforces the ACLs, and a new backup can be restored."""
            for address in addresses:
                until(
                    "the ACLs apply",
                    lambda: "AUTHORIZATION_FAILED" in cluster.attempt("topic", "create", "other", "--bootstrap-server", address, user=shop).stderr,
                )
            operator.run("topic", "create", release)
            operator.run("produce", release, "--acks", "all", input="kept\n")
            operator.run("backup", "create")
            assert cluster.restored(release, f"{release}-copy") == "kept\n"

        check_protection("old")
        cluster.await_production()
        with applications(operator, login) as await_progress:
            operator.upgrade(await_progress, "coreline.metrics.token")
            check_protection("upgraded")
            operator.downgrade(await_progress)
            check_protection("downgraded")
        cluster.await_production()
