"""Records of the coordinators and of the registry that cannot be decoded, although their batches are intact."""

import json
import struct

import pytest
from confluent_kafka import Producer

from harness.nodes import BINARY, attempt, until


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def store(node, topic, key, value):
    failures = []
    producer = Producer({"bootstrap.servers": node.address, "client.id": "__admin_client"})
    producer.produce(topic, value, key, partition=0, on_delivery=lambda error, _: failures.append(error))
    assert producer.flush(60) == 0 and failures == [None], failures


def result(node, *words):
    done = attempt(BINARY, *words, "--bootstrap-server", node.address)
    return done.returncode, done.stdout + done.stderr


def initializes(node, transactional_id):
    return attempt("kafka-transactions", "--bootstrap-server", node.address, "forceTerminateTransaction", "--transactionalId", transactional_id).returncode == 0


def offsets(node, group):
    return [(row["partition"], row["offset"]) for row in json.loads(node.run("group", "describe", group, "--json"))]


@pytest.mark.rotating
@pytest.mark.settings("offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
def test_an_unreadable_record_fails_only_its_own_id_until_it_is_discarded(node):
    node.run("topic", "create", "orders", "--partitions", 2)
    for group in "billing", "audit":
        node.run("group", "reset", group, "--topic", "orders", "--to-earliest", "--execute")
    assert initializes(node, "payments")
    store(node, "__consumer_offsets", b"\0\1" + text("billing") + text("orders") + bytes(4), b"\0\4short")
    store(node, "__consumer_offsets", b"\0\1\0", b"no group")
    store(node, "__consumer_offsets", b"\0\x63", b"an unknown type")
    store(node, "__transaction_state", b"\0\0" + text("payments"), b"\0\1short")
    node.stop()
    node.start()

    advice = ["`coreline group discard billing`", "`coreline group discard`", "`coreline transaction discard payments`"]
    until("status names all three", lambda: all(each in result(node, "status")[1] for each in advice))
    assert result(node, "status")[0] == 1
    assert result(node, "group", "describe", "billing")[0] == 1
    assert not initializes(node, "payments")
    assert offsets(node, "audit") == [(0, 0), (1, 0)]
    assert initializes(node, "refunds")

    assert "would discard the offset in orders-0" in node.run("group", "discard", "billing", "--dry-run")
    assert result(node, "group", "discard", "audit")[0] == 1
    for words in ("group", "discard", "billing"), ("group", "discard"), ("transaction", "discard", "payments"):
        assert node.run(*words).startswith("discarded")
    for is_restarted in False, True:
        if is_restarted:
            node.stop()
            node.start()
        assert offsets(node, "billing") == [(0, None), (1, 0)]
        assert initializes(node, "payments")
        assert result(node, "status")[0] == 0


@pytest.mark.rotating
def test_an_unreadable_schema_fails_only_its_own_subject_until_it_is_discarded(node):
    for subject in "orders-value", "users-value":
        node.run("schema", "register", subject, "-", input='"int"')
    store(node, "_schemas", b'{"keytype":"SCHEMA","subject":"orders-value","version":2,"magic":1}', b"{")
    code, said = result(node, "schema", "show", "orders-value")
    assert code == 1 and "coreline schema discard orders-value" in said, said
    assert node.run("schema", "show", "users-value") == '"int"\n'
    node.run("schema", "discard", "orders-value")
    assert node.run("schema", "show", "orders-value") == '"int"\n'
    assert node.run("schema", "register", "other", "-", input='"long"').endswith("with id 3\n")
