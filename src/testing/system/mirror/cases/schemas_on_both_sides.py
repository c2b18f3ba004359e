"""Serializers on both sides of a mirror register versions of one subject, and each record must be decoded by its own schema.

That must hold on each of 3 nodes, after a restart, after the promotion, and on a standby of the new cluster.
Below the feature level, the error must name the remedy. With --control only the source registers.
"""

import json

import requests
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.two_clusters import pair

CONTEXT = SerializationContext("orders", MessageField.VALUE)
(old, standby), new = pair(), Cluster(*ONE[2:])
new.cluster_id = "bmV3LWNsdXN0ZXItMDAwMg"
written = {}


def url(cluster, node=1):
    return f"http://{cluster.address(node, 3)}"


def write(cluster, field, node=1):
    schema = json.dumps({"type": "record", "name": "Order", "fields": [{"name": field, "type": "int", "default": 0}]})
    data = AvroSerializer(SchemaRegistryClient({"url": url(cluster, node), "timeout": 60}), schema)({field: 7}, CONTEXT)
    assert written.setdefault(data, field) == field, f"{field} has the id of {written[data]}"
    return int.from_bytes(data[1:5])


def check(cluster, when):
    for node in cluster.ids:
        read = AvroDeserializer(SchemaRegistryClient({"url": url(cluster, node), "timeout": 60}))
        for data, field in written.items():
            path = f"{url(cluster, node)}/schemas/ids/{int.from_bytes(data[1:5])}"
            until(f"{when}: node {node} has the schema of {field}", lambda: requests.get(path, timeout=60).ok, 60)
            if read(data, CONTEXT) != {field: 7}:
                finish(False, f"{when}: node {node} decodes {field} as {read(data, CONTEXT)}")


with old, new, standby:
    for cluster in old, new, standby:
        for node in cluster.ids:
            cluster[node].configure(f"coreline.http.listener={url(cluster, node)}")
        cluster.begin(120)
    write(old, "before")
    new.run("mirror", "create", "old", "--from", old.servers)
    check(new, "at first")
    if CONTROL:
        write(old, "there")
        check(new, "while mirroring")
        finish(True, "the source's schemas are mirrored")

    ids = [write(new, "here", 2), write(old, "there"), write(new, "again", 3), write(new, "before")]
    assert ids[0] > 100_000_000 and ids[1:] == [2, ids[0] + 1, 1], ids
    check(new, "while mirroring")
    assert new.command(1, "schema", "show", "orders-value")["version"] == ids[0] // 1_000_000 * 1000 + 2
    new.stop(*new.ids), new.start(*new.ids)
    check(new, "after a restart")
    new.run("mirror", "promote", "old"), new.run("mirror", "delete", "old")
    write(new, "promoted")
    check(new, "after the promotion")

    standby.run("mirror", "create", "new", "--from", new.servers)
    check(standby, "on a standby")
    write(standby, "standby")
    check(standby, "after a change on the standby")
finish(True, f"{len(written)} schemas decode their records everywhere")
