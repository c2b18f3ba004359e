"""`coreline export`, `coreline apply` and `coreline user disconnect`, on real nodes."""

import json
import subprocess
import time
from pathlib import Path

import pytest
from confluent_kafka import Producer

from harness.cases.three_nodes import Cluster
from harness.nodes import BINARY, SMALL_MEMORY, Node, attempt, must, run, until
from system.fixtures.kafka_dev import Kafka

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
ACLS = (AUTHORIZER, "super.users=User:ANONYMOUS")
SHOP = (Path(__file__).parents[3] / "desired-state/testdata/shop.yaml").read_text()
DRIFT = 3


def apply(server, text, *flags):
    return attempt(BINARY, "apply", "-", *flags, "--bootstrap-server", server, input=text, seconds=600)


def refused(done, *words):
    assert done.returncode == 1 and "nothing was changed" in done.stderr and all(word in done.stderr for word in words), done


@pytest.mark.settings(*ACLS)
def test_a_file_is_applied_exported_and_pruned(node):
    server = node.address
    assert apply(server, SHOP, "--dry-run").returncode == DRIFT
    refused(apply(server, SHOP.replace("retention.ms: 2592000000", "retention.mss: 1")), "line 12: topic shop.orders")
    assert node.run("topic", "list") == ""
    assert "+ topic shop.orders" in must(apply(server, SHOP))
    for same in SHOP.replace("2592000000", "30d"), node.run("export", "--prefix", ""), node.run("export", "--prefix", "", "--json"):
        assert must(apply(server, same, "--dry-run", "--prune")) == "The cluster matches the file.\n"

    plain = node.run("export")
    node.run("topic", "create", "other")
    refused(apply(server, plain, "--dry-run", "--prune"), "has none")
    node.run("produce", "shop.customers", "-k", ":", input="a:1\nb:2\n")
    nothing = "{prefixes: [shop.], topics: {}, acls: []}"
    must(apply(server, nothing))
    refused(apply(server, nothing, "--prune"), "up to 2 records of shop.customers", f"--bootstrap-server '{server}' --accept-loss --accept-exposure")
    must(apply(server, nothing, "--prune", "--accept-loss", "--accept-exposure"))
    assert node.run("topic", "list").split() == ["other", "shop.orders"]
    assert json.loads(node.run("acl", "list", "--json")) == []


@pytest.mark.rotating
def test_a_lower_min_insync_replicas_must_be_meant(cluster):
    server = cluster.address(1)
    # Kafka 4.1 stores its default for the cluster, so an export has it.
    of_kafka = "settings: {min.insync.replicas: 1}"
    refused(apply(server, of_kafka), "lowers min.insync.replicas of new topics from 2 to 1", "add --accept-loss")
    must(apply(server, "topics: {orders: {}, pay: {config: {min.insync.replicas: 3}}, same: {config: {min.insync.replicas: 2}}}"))
    refused(apply(server, of_kafka), "of topic orders from 2 to 1")
    refused(apply(server, "topics: {pay: {}}"), "of topic pay from 3 to 2")
    must(apply(server, "topics: {same: {}}"))
    must(apply(server, of_kafka, "--accept-loss"))


@pytest.mark.rotating
def test_settings_that_delete_records_are_counted(node):
    node.run("topic", "create", "inherits", "own")
    day_ms, now_ms = 86_400_000, int(time.time() * 1000)
    for topic in "inherits", "own":
        node.run("produce", topic, "--format", "json", input="".join(f'{{"value": "v", "timestamp": {now_ms - days * day_ms}}}\n' for days in (5, 4, 3, 0)))
    for text, expected in [
        ("{settings: {log.retention.ms: 2d}, topics: {own: {config: {retention.ms: 6d}}}}", {"inherits": 3}),
        ("topics: {own: {config: {retention.ms: 108h}}}", {"own": 1}),
        ("topics: {own: {config: {retention.bytes: 1}}}", {"own": 4}),
        ("topics: {own: {config: {retention.bytes: 1GiB}}}", {}),
    ]:
        assert json.loads(apply(node.address, text, "--dry-run", "--json").stdout)["records_at_risk"] == expected, text


@pytest.mark.rotating
@pytest.mark.settings(AUTHORIZER, "allow.everyone.if.no.acl.found=true")
def test_the_user_cannot_lock_itself_out(node):
    def admins(*names):
        return json.dumps({"prefixes": [""], "acls": [{"allow": f"User:{name}", "operations": "All", "cluster": True} for name in names]})

    refused(apply(node.address, admins("bob")), "lock out your own user User:ANONYMOUS")
    must(apply(node.address, admins("bob", "ANONYMOUS")))
    refused(apply(node.address, admins("bob"), "--prune", "--accept-exposure"), "lock out your own user")
    assert "- acl allow User:bob" in must(apply(node.address, admins("ANONYMOUS"), "--prune"))


@pytest.mark.rotating
def test_mirrored_and_internal_topics_are_never_pruned(node, home, request):
    source = Node(home, "source", SMALL_MEMORY)
    request.addfinalizer(source.end)
    source.start().run("topic", "create", "copied")
    node.run("mirror", "create", "old", "--from", source.address)
    node.run("topic", "create", "own")
    node.run("produce", "own", input="1\n")
    node.run("consume", "own", "--group", "billing", "-n", 1)
    until("the topic is mirrored", lambda: "copied" in node.run("topic", "list"))
    before = set(node.run("topic", "list").split())
    done = apply(node.address, "{prefixes: [''], topics: {}}", "--prune", "--accept-loss")
    assert "__consumer_offsets" in before and "it is mirrored" in done.stderr and before - set(node.run("topic", "list").split()) == {"own"}, done
    done = apply(node.address, "topics: {copied: {}}")
    assert done.returncode == 1 and "mirror old copies cleanup.policy of copied from its source" in done.stderr, done
    must(apply(node.address, node.run("export")))


@pytest.mark.rotating
def test_partitions_and_replicas_are_added_together(cluster):
    must(apply(cluster.servers, "topics: {orders: {partitions: 2, replication-factor: 1}}"))
    grown = "topics: {orders: {partitions: 4, replication-factor: 3}}"
    until("all brokers know the topic", lambda: all("orders" in cluster[n].run("topic", "list") for n in cluster.ids))
    must(apply(cluster.servers, grown))
    until("there is no drift", lambda: apply(cluster.servers, grown, "--dry-run").returncode == 0)
    assert [len(one["replicas"]) for one in json.loads(cluster.run("topic", "describe", "orders", "--json"))[0]["partitions"]] == [3] * 4
    refused(apply(cluster.servers, "topics: {orders: {partitions: 3}}"), "cannot be reduced")


@pytest.mark.rotating
def test_a_user_is_disconnected_from_all_brokers(home):
    with Cluster("coreline.journal.preallocate=off", home=home) as cluster:
        for n, node in cluster.nodes.items():
            node.configure(
                f"listeners=PLAINTEXT://{cluster.address(n)},CONTROLLER://{cluster.address(n, 1)},USERS://{cluster.address(n, 4)}",
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
                "inter.broker.listener.name=PLAINTEXT",
                "sasl.enabled.mechanisms=SCRAM-SHA-256",
            )
        cluster.begin()
        cluster.create("orders", [[1], [2], [3]], min_insync_replicas=1)

        def writable(producer, seconds):
            errors = []
            for partition in range(3):
                producer.produce("orders", b"1", partition=partition, on_delivery=lambda error, _: errors.append(error))
            producer.flush(seconds)
            return errors.count(None)

        def connections(name):
            return cluster.command(1, "user", "disconnect", name, "--dry-run")["connections"]

        producers = {}
        for name in "alice", "alice2", "bob":
            cluster.run("user", "create", name, input="secret\n")
            login = {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": "SCRAM-SHA-256", "sasl_username": name, "sasl_password": "secret"}
            producers[name] = Producer(cluster.client(bootstrap_servers=cluster.address(1, 4), **login))
            assert writable(producers[name], 60) == 3
        cluster.run("user", "set-password", "alice", input="another\n")
        # A broker that knows of the deletion knows the new password, too.
        cluster.run("user", "delete", "bob")
        until("the deleted user is disconnected", lambda: connections("bob") == 0)
        assert writable(producers["bob"], 2) == 0
        assert connections("alice") >= 3 and writable(producers["alice"], 60) == 3
        assert cluster.command(1, "user", "disconnect", "User:alice")["connections"] >= 3
        assert (connections("alice"), writable(producers["alice"], 2), writable(producers["alice2"], 60)) == (0, 0, 3)
        cluster.kill(3)
        failed = attempt(BINARY, "user", "disconnect", "alice2", "--bootstrap-server", cluster.address(1))
        assert failed.returncode == 1 and "broker 3" in failed.stderr, failed


@pytest.mark.long(minutes=3)
@pytest.mark.jvm
@pytest.mark.settings(*ACLS)
def test_an_export_of_kafka_is_applied_here(node, home, request):
    kafka = Kafka(home / "kafka", 1, list(ACLS))
    request.addfinalizer(lambda: kafka.obey("kill", list(kafka.processes)))
    kafka.obey("start", [1])
    source = kafka.addresses[1]

    def there(line):
        return run(*([] if line.startswith("kafka-") else [BINARY]), *line.split(), "--bootstrap-server", source)

    there("topic create orders --partitions 3 --config cleanup.policy=compact,delete --config min.cleanable.dirty.ratio=0.10 --config retention.ms=-1")
    there("topic create 007 no")
    there("setting set log.retention.ms=3d message.max.bytes=2000000")
    there("kafka-configs --alter --entity-type brokers --entity-default --add-config custom.plugin.token=hunter2")
    there("acl add --allow-principal User:CN=alice,O=shop --consumer --topic orders --group *")
    there("acl add --deny-principal User:bob --deny-host 10.0.0.1 --operation Write --transactional-id pay --resource-pattern-type prefixed")
    there("acl add --allow-principal User:bob --operation IdempotentWrite --cluster")
    there("quota set --user CN=alice,O=shop --default-client-id producer_byte_rate=1MiB request_percentage=12.5")
    there("quota set --ip 10.0.0.1 connection_creation_rate=5")
    exported = until("Kafka lists the last change", lambda: "connection_creation_rate" in (text := there("export")) and text)
    assert "hunter2" not in exported and all(word in exported for word in ('"007"', "transactional-id-prefix: pay", "log.retention.ms: 259200000"))
    must(apply(node.address, exported))
    # Kafka has no roles.
    assert node.run("export").replace("roles: {}\n\n", "") == exported

    changed = exported.replace("prefixes: []", "prefixes: ['']").replace('"007"', "new").replace("partitions: 3", "partitions: 4")
    changed = changed.replace("User:bob", "User:carol").replace("12.5", "20").replace("retention.ms: -1", "retention.ms: 9d")
    refused(apply(source, changed.replace("9d", "-5")), "topic orders")
    must(apply(source, changed, "--prune", "--accept-exposure"))
    until("Kafka matches the file", lambda: apply(source, changed, "--prune", "--dry-run").returncode == 0)
    assert sorted(there("topic list").split()) == ["new", "no", "orders"]

    there("setting set min.insync.replicas=2")
    part = until("the export has the inherited value", lambda: "min.insync.replicas: 2" in (text := there("export --prefix orders")) and text)
    assert must(apply(source, part, "--dry-run")) == "The cluster matches the file.\n"


@pytest.mark.long(minutes=2)
def test_a_killed_run_with_5000_topics_is_repeated(node, home):
    file = home / "topics.yaml"
    file.write_text("prefixes: [t]\ntopics:\n" + "".join(f"  t{n}: {{partitions: 1, config: {{retention.ms: 1d}}}}\n" for n in range(5000)))
    with subprocess.Popen([BINARY, "apply", file, "--bootstrap-server", node.address], stdout=subprocess.DEVNULL) as first:
        until("the first topics exist", lambda: node.run("topic", "list"), 600, 0.01)
        first.kill()
    # A request of the killed run may still be under way.
    until("a run succeeds", lambda: apply(node.address, file.read_text()).returncode == 0, 600)
    for title, text, flags, last in [
        ("compare", file.read_text(), ["--dry-run"], "The cluster matches the file."),
        ("alter", file.read_text().replace("1d", "2h"), [], "Made 5000 changes."),
        ("prune", "{prefixes: [t], topics: {}}", ["--prune"], "Made 5000 changes."),
        ("create", file.read_text(), [], "Made 5000 changes."),
    ]:
        started = time.monotonic()
        assert must(apply(node.address, text, *flags)).splitlines()[-1] == last
        print(f"{title}: {time.monotonic() - started:.1f} s")
