"""`coreline config check` says what a startup would refuse, and what an upgrade changes."""

import json
import signal

import pytest

from harness.nodes import BINARY, attempt, until

AUTHORIZER, KEY, URL = "authorizer.class.name", "coreline.credential.encryption.key", "coreline.remote.storage.url"
SECURED = [f"{AUTHORIZER}=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"]


def check(node, *flags):
    done = attempt(BINARY, "config", "check", "--config", node.config, "--json", *flags)
    found = json.loads(done.stdout)
    assert done.returncode == (2 if found["errors"] else 0), done.stderr
    return found


@pytest.mark.settings(*SECURED, f"{KEY}={'k' * 40}")
def test_the_check_names_what_startup_refuses(node, home):
    node.stop()
    (home / "bucket").mkdir()
    node.configure({URL: f"file://{home}/bucket"})
    node.start()
    node.run("acl", "add", "--allow-principal", "User:alice", "--operation", "Read", "--topic", "salaries")
    node.run("setting", "set", "coreline.backup.interval.ms=1h")
    until("the cluster has its key", lambda: "are encrypted with key" in node.output())
    elsewhere = ["--bootstrap-server", node.address, "--override", f"log.dirs={home}/elsewhere"]
    assert check(node)["errors"] == check(node, *elsewhere)["errors"] == check(node)["changes"] == []
    node.configure(dict.fromkeys([AUTHORIZER, KEY, URL]))
    errors = check(node)["errors"]
    assert len(errors) == 3 and check(node, *elsewhere)["errors"] == errors
    node.stop()
    node.spawn()
    assert node.wait() == 2 and all(error in node.output() for error in errors)
    assert attempt(BINARY, "config", "check", "--config", node.config, *elsewhere).returncode == 1, "nobody responds"


def test_a_tiered_topic_needs_the_store(node, home):
    node.stop()
    (home / "bucket").mkdir()
    node.configure({URL: f"file://{home}/bucket"})
    node.start()
    node.configure({URL: ""})
    assert check(node)["errors"] == []
    node.run("topic", "create", "orders", "--config", "remote.storage.enable=true")
    [error] = check(node)["errors"]
    assert check(node, "--bootstrap-server", node.address, "--override", f"log.dirs={home}/elsewhere")["errors"] == [error]
    node.stop()
    node.spawn()
    assert node.wait() == 2 and error in node.output()


def test_a_file_cannot_lower_the_retention_of_a_protected_topic(node):
    node.run("topic", "create", "orders", "--config", "coreline.deletion.protection=true")
    node.configure("log.retention.ms=30")
    [error] = check(node)["errors"]
    assert "log.retention.ms=604800000" in error and "'orders' is protected" in error
    node.signal(signal.SIGHUP)
    until("the reload is refused", lambda: f"no setting has changed: {error}" in node.output())
    node.stop()
    node.spawn()
    assert node.wait() == 2 and error in node.output()


@pytest.mark.settings("log.retention.hours=2000")
def test_without_a_note_the_file_is_compared_with_the_running_node(node, home):
    node.run("topic", "create", "orders", "--config", "coreline.deletion.protection=true")
    # As after 0.5.0.
    (node.data / "retention-defaults").unlink()
    assert not check(node, "--bootstrap-server", node.address)["errors"]
    node.configure("log.retention.hours=1000")
    [error] = check(node, "--bootstrap-server", node.address)["errors"]
    assert "log.retention.ms=7200000000" in error and "'orders' is protected" in error
    elsewhere = ["--bootstrap-server", node.address, "--override", f"log.dirs={home}/elsewhere"]
    assert check(node, *elsewhere)["errors"] == [error]
    node.run("setting", "set", "log.retention.ms=100d", "--broker", 1)
    assert check(node, *elsewhere)["errors"] == [], "a stored value hides that of the file"


@pytest.mark.settings("log.retention.hours=48", "message.max.bytes=5000")
def test_show_and_list_agree_on_the_values_in_effect(node):
    def values(text):
        return {one["key"]: one["value"] for one in json.loads(text) if one["key"].startswith(("log.retention.", "log.roll.", "message.max."))}

    def in_effect():
        shown = values(attempt(BINARY, "config", "show", node.config, "--json").stdout)
        assert shown == values(node.run("setting", "list", "--all", "--json"))
        return [shown[key] for key in ("log.retention.ms", "log.retention.hours", "message.max.bytes")]

    assert in_effect() == ["172800000", "48", "5000"]
    node.run("setting", "set", "log.retention.ms=3d", "message.max.bytes=6000")
    node.run("setting", "set", "message.max.bytes=7000", "--broker", 1)
    assert in_effect() == ["259200000", "72", "7000"]


def test_the_check_names_changes_to_a_node_of_an_earlier_release(node):
    node.run("topic", "create", "orders", "--config", "coreline.deletion.protection=true")
    properties = node.data / "meta.properties"
    properties.write_text(properties.read_text().partition("\n")[2])
    assert any(change.endswith(": orders") for change in check(node)["changes"])


@pytest.mark.rotating
@pytest.mark.settings("log.retention.hours=-1")
def test_the_check_compares_a_new_broker_with_the_running_ones(cluster, home):
    new = ["--override=node.id=4", "--override=process.roles=broker", "--override=listeners=PLAINTEXT://127.0.0.1:1", f"--override=log.dirs={home}/new"]
    assert check(cluster[1], *new, "--bootstrap-server", cluster.servers)["errors"] == []
    [error] = check(cluster[1], *new, "--override=log.retention.hours=1", "--bootstrap-server", cluster.servers)["errors"]
    assert "would delete more records" in error
