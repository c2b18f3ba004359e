"""`coreline cluster init`, `status --production` and `tls renew`, on real nodes."""

import json
import re
import shlex
import shutil
import socket
import ssl
import time
from contextlib import closing
from pathlib import Path

import pytest

from harness import tools
from harness.cases.founded import Founded
from harness.nodes import BINARY, attempt, http_get, reserve_ports, run, until

DAY = 86400


@pytest.fixture
def founded(home, binary):
    with closing(Founded(home)) as cluster:
        yield cluster


def addresses(count):
    return [f"127.0.0.1:{reserve_ports(4)}" for _ in range(count)]


def files_in(directory):
    return {path.relative_to(directory): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def test_one_command_makes_a_production_cluster_on_one_machine(founded, home):
    founded.init(addresses(3), "--backup", f"file://{home}/store", "--set", "coreline.backup.interval.ms=1s", "--set", "super.users=User:ops")
    founded.start(3, 2, 1)
    founded.check_record_and_backup()
    stored = {one["key"]: one["value"] for one in json.loads(founded.run("setting", "list", "--json")) if one["source"] == "cluster"}
    assert stored.items() >= {"min.insync.replicas": "2", "coreline.topic.trash.ms": "86400000"}.items()
    assert "orders" in founded.run("kafka-topics", "--list")
    metrics, token = f"127.0.0.1:{founded.described['nodes'][0]['ports']['metrics']}", (founded.directory / "metrics-token").read_text()
    assert "orders" in http_get(metrics, "/metrics", token=token) and "orders" not in http_get(metrics, "/metrics")
    until("the credentials are encrypted", lambda: "are encrypted with key" in founded.nodes[1].output())


@pytest.mark.rotating
@pytest.mark.root
def test_one_command_makes_a_production_cluster_in_three_namespaces(programs, home):
    tools.apt("ip=iproute2")
    programs.run("unshare", "--net", "--mount", Path(__file__).with_name("in_namespaces.py"), home)


def test_init_keeps_secrets_apart_and_overwrites_nothing(home, binary):
    def init(*flags):
        return attempt(BINARY, "cluster", "init", home / "prod", *flags)

    nodes, secret = "--nodes=a.invalid,b.invalid,c.invalid", "--set=coreline.remote.storage.secret.access.key=hunter2"
    for wrong, expected in [
        ("--backup=/mnt/backups", "expected s3://"),
        ("--set=node.id=7", "follows from --nodes"),
        ("--set=min.insync.replicas=none", "min.insync.replicas"),
        ("--set=retention.ms=1", "log.retention.ms"),
        ("--set=log.retension.ms=1", "log.retention.ms"),
        ("--data-dir=data", "absolute path"),
    ]:
        assert expected in init(nodes, wrong).stderr
    assert init(nodes, "--dry-run").returncode == 0 and not (home / "prod").exists()
    assert init(nodes, "--backup=s3://bucket/prod", "--set=coreline.remote.storage.access.key.id=id", secret).returncode == 0
    before = files_in(home / "prod")
    password = re.search(rb'password="(\w+)"', before[Path("admin.properties")])[1]
    for path, text in before.items():
        has_secret = any(word in text for word in (b"PRIVATE KEY", b"hunter2", password, before[Path("metrics-token")]))
        assert (home / "prod" / path).stat().st_mode & 0o077 == 0 or not has_secret, path
        assert path.parent == Path() or not (password in text or before[Path("ca-key.pem")] in text), path
    assert "Nothing was changed" in init(nodes, secret).stdout
    assert "--backup differs" in init("--nodes=d.invalid", "--backup=s3://other").stderr
    assert files_in(home / "prod") == before
    assert "expected an empty directory" in attempt(BINARY, "cluster", "init", home, nodes).stderr


@pytest.mark.rotating
def test_the_same_command_adds_a_node_and_printed_commands_mend_the_cluster(founded):
    *first, added = addresses(4)
    founded.init(first)
    founded.start(1, 2, 3)
    founded.await_production("backups")
    founded.init([*first, added])
    assert [node["id"] for node in founded.described["nodes"] if node["written"]] == [4]
    founded.start(4)
    until("broker 4 is active", lambda: founded.attempt("topic", "create", "wide", "--replication-factor", 4).returncode == 0)
    founded.run("produce", "wide", "--acks", "all", input="a\n")
    founded.run("topic", "create", "thin", "--replication-factor", 1, "--config", "coreline.durability=written")
    founded.run("setting", "set", "coreline.topic.trash.ms=0", "coreline.cluster.balance=off")
    founded.await_production("backups", "replicas", "durability", "trash", "repair")
    for name, findings in founded.findings().items():
        for finding in findings if name not in ("backups", "health") else []:
            founded.run(*shlex.split(finding["command"])[1:])
    founded.await_production("backups")


@pytest.mark.rotating
def test_nodes_that_have_lost_their_disks_found_no_second_cluster(founded):
    founded.init(addresses(3))
    founded.start(1, 2, 3)
    founded.await_production("backups")
    founded.run("topic", "create", "orders")
    founded.run("produce", "orders", "--acks", "all", input="kept\n")

    # While the cluster runs, an empty directory may be a mount point without its disk.
    founded.nodes[1].kill()
    (founded.folder(1) / "data").rename(founded.home / "unmounted")
    assert founded.spawn(1).wait() == 10 and "has been registered" in founded.nodes[1].output()

    for i in 2, 3:
        founded.nodes[i].kill()
    # Without another controller to ask, the node formats nothing.
    assert founded.spawn(1).wait() == 10 and "no controller of cluster" in founded.nodes[1].output()
    assert not (founded.folder(1) / "data/meta.properties").exists()

    # New copies of the folders allow it again, but node 3 still has the cluster.
    for i in 1, 2:
        shutil.rmtree(founded.folder(i))
    empty = [founded.spawn(1), founded.spawn(2)]
    until("node 1 has found node 2, and waits for node 3", lambda: re.search(r"waiting for all nodes .* missing: 3 at", empty[0].output()))
    founded.spawn(3)
    until("node 1 has stopped waiting", lambda: "no active controller" in empty[0].output())
    assert not any("bootstrapping a new cluster cluster_id" in node.output() or " ready on " in node.output() for node in empty)


def test_a_controller_formats_an_empty_directory_only_once(founded):
    founded.init(addresses(3))
    assert "storage format" not in run(BINARY, "config", "check", "--config", founded.directory / "node-1/server.properties")
    node = founded.spawn(1)
    until("the directory is formatted", (founded.folder(1) / "data/meta.properties").exists)
    node.kill()
    shutil.rmtree(founded.folder(1) / "data")
    assert "storage format" in run(BINARY, "config", "check", "--config", founded.folder(1) / "server.properties")
    assert founded.spawn(1).wait() == 10
    command = re.search(r"`coreline (storage format .*?)`", node.output())[1]
    assert "Formatting" in run(BINARY, *command.split())


@pytest.mark.rotating
def test_renewed_certificates_are_loaded_without_a_restart(founded):
    def days_in_handshake():
        context = ssl.create_default_context(cafile=founded.directory / "ca.pem")
        with socket.create_connection(("127.0.0.1", ports["clients"])) as plain, context.wrap_socket(plain, server_hostname="127.0.0.1") as tls:
            return round((ssl.cert_time_to_seconds(tls.getpeercert()["notAfter"]) - time.time()) / DAY)

    def days_in_metrics():
        page = http_get(f"127.0.0.1:{ports['metrics']}", "/metrics")
        found = re.findall(r'^coreline_certificate_expiry_timestamp_seconds\{listener="(\w+)"\} (\d+)', page, re.M)
        return {listener: round((int(end) - time.time()) / DAY) for listener, end in found}

    founded.init(addresses(3), "--days", 29)
    ports = founded.described["nodes"][0]["ports"]
    founded.start(1, 2, 3)
    founded.await_production("backups", "certificates")
    assert "CN=coreline-node (listener brokers, clients, controller) expires within 29 days" in founded.run("status")
    # The node keeps its certificate while the file is unusable, so that one still counts.
    until("the metric is there", days_in_metrics)
    (founded.folder(1) / "node.pem").write_text("")
    assert until("the metric is there", days_in_metrics) == {"brokers": 29, "clients": 29, "controller": 29}

    before = files_in(founded.directory)
    run(BINARY, "tls", "renew", founded.directory, "--dry-run")
    assert files_in(founded.directory) == before
    run(BINARY, "tls", "renew", founded.directory)
    assert {str(path) for path, text in files_in(founded.directory).items() if text != before[path]} == {f"node-{i}/node.pem" for i in (1, 2, 3)}
    for i in 1, 2, 3:
        shutil.copy(founded.directory / f"node-{i}/node.pem", founded.folder(i))
    until("new connections get the new certificate", lambda: days_in_handshake() == 730)
    until("the metric has it", lambda: set(days_in_metrics().values()) == {730})
    founded.await_production("backups")
    # Its principal is the same, so the others accept a node that connects with it.
    founded.nodes[2].stop()
    founded.start(2)
    founded.await_production("backups")


@pytest.mark.rotating
def test_renewal_keeps_names_and_modes_and_leaves_other_certificates_alone(node, home):
    keys = home / "keys"
    run(BINARY, "tls", "init", keys, "--host", "localhost,127.0.0.1", "--client", "bob", "--days", 1)
    run(BINARY, "tls", "init", keys / "other-ca", "--host", "localhost")
    (keys / "bob.pem").chmod(0o640)
    renewed = json.loads(run(BINARY, "tls", "renew", keys, "--json"))["files"]
    assert renewed == [str(keys / "bob.pem"), str(keys / "localhost.pem")] and (keys / "bob.pem").stat().st_mode & 0o777 == 0o640
    node.stop()
    stores = {"ssl.keystore.type": "PEM", "ssl.keystore.location": keys / "localhost.pem", "ssl.truststore.type": "PEM"}
    node.configure(stores, f"ssl.truststore.location={keys}/ca.pem", "listeners=SSL://127.0.0.1:0", "ssl.client.auth=required")
    node.configure("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:CN=bob")
    node.start()
    # With librdkafka's names. The flag takes precedence over the address in the file.
    bob = home / "bob.properties"
    own = "".join(f"ssl.{part}.location={keys}/bob.pem\n" for part in ("certificate", "key"))
    bob.write_text(f"bootstrap.servers=127.0.0.1:{reserve_ports()}\nsecurity.protocol=ssl\nssl.ca.location={keys}/ca.pem\n{own}")
    node.run("topic", "create", "orders", "--command-config", bob)
    (keys / "ca-key.pem").unlink()
    assert "ca-key.pem" in attempt(BINARY, "tls", "renew", keys).stderr


@pytest.mark.rotating
def test_a_default_node_fails_the_checklist(node):
    done = attempt(BINARY, "status", "--production", "--bootstrap-server", node.address)
    failed = set(re.findall(r"^ +(\w+): ", done.stdout, re.M))
    expected = {"nodes", "replicas", "durability", "repair", "trash", "backups", "tls", "authentication", "authorization", "credentials", "metrics"}
    assert (done.returncode, failed) == (1, expected), done.stdout
    assert "coreline setting set coreline.topic.trash.ms=" in done.stdout and "production" not in node.run("status")
