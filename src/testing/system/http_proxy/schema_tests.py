"""Records with schemas, against Confluent's serializers for Python."""

import json
import unittest
from urllib.parse import urlencode

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from system.http_proxy.node import PATIENCE_S, Node, media_type

# In one worker, so that the tests share their nodes.
pytestmark = pytest.mark.xdist_group("http_proxy")
AVRO = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}, {"name": "note", "type": ["null", "string"], "default": None}]})
JSON_SCHEMA = json.dumps(
    {"title": "Order", "type": "object", "properties": {"id": {"type": "integer"}, "note": {"type": "string"}}, "additionalProperties": False}
)
PROTOBUF = 'syntax = "proto3"; message Order { int32 id = 1; string note = 2; }'
ORDER = {"id": 7, "note": "gift"}


def order_class():
    field = descriptor_pb2.FieldDescriptorProto
    fields = [
        field(name="id", number=1, type=field.TYPE_INT32, label=field.LABEL_OPTIONAL),
        field(name="note", number=2, type=field.TYPE_STRING, label=field.LABEL_OPTIONAL),
    ]
    pool = descriptor_pool.DescriptorPool()
    pool.Add(descriptor_pb2.FileDescriptorProto(name="order.proto", syntax="proto3", message_type=[descriptor_pb2.DescriptorProto(name="Order", field=fields)]))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("Order"))


class Schemas(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.node = Node({"coreline.http.console.actions": "on"})
        cls.addClassCleanup(cls.node.close)
        cls.http = cls.node.start().http
        cls.v3 = cls.http.v3()
        cls.registry = SchemaRegistryClient({"url": f"http://{cls.http.address}"})

    def both_ways(self, format, schema, as_json, as_object, serializer, deserializer):
        topic, context = format, SerializationContext(format, MessageField.VALUE)
        produced = self.http.ok("POST", f"/topics/{topic}", {"value_schema": schema, "records": [{"value": as_json}]}, media_type(format))
        self.http.ok("POST", f"/topics/{topic}", {"value_schema_id": produced["value_schema_id"], "records": [{"value": as_json}]}, media_type(format))
        report = self.http.ok("POST", f"{self.v3}/topics/{topic}/records", {"value": {"data": as_json}})["value"]
        self.assertEqual(
            [report[name] for name in ("type", "subject", "schema_id", "schema_version")], [format.upper(), f"{topic}-value", produced["value_schema_id"], 1]
        )
        mismatch = {"value_schema": schema, "records": [{"value": as_json}, {"value": {"id": "seven"}}]}
        self.assertEqual(self.http.send("POST", f"/topics/{topic}", mismatch, media_type(format)).error, (422, 42203))

        consumer = Consumer({"bootstrap.servers": self.node.address, "group.id": "native", "fetch.wait.max.ms": 10})
        self.addCleanup(consumer.close)
        consumer.assign([TopicPartition(topic, 0, 0)])
        self.assertEqual([deserializer(message.value(), context) for message in consumer.consume(3, PATIENCE_S)], [as_object] * 3)

        producer = Producer({"bootstrap.servers": self.node.address})
        producer.produce(topic, serializer(as_object, context), partition=0)
        producer.flush(PATIENCE_S)
        records = self.http.read(self.http.consumer(topic, [topic], {"format": format}), 4)
        self.assertEqual([record["value"] for record in records], [as_json] * 4)

    def test_avro(self):
        self.both_ways("avro", AVRO, {"id": 7, "note": {"string": "gift"}}, ORDER, AvroSerializer(self.registry, AVRO), AvroDeserializer(self.registry))

    def test_json_schema(self):
        self.both_ways("jsonschema", JSON_SCHEMA, ORDER, ORDER, JSONSerializer(JSON_SCHEMA, self.registry), JSONDeserializer(JSON_SCHEMA))

    def test_protobuf(self):
        order = order_class()
        self.both_ways("protobuf", PROTOBUF, ORDER, order(**ORDER), ProtobufSerializer(order, self.registry), ProtobufDeserializer(order))

    def test_a_string_key_works_beside_an_avro_value(self):
        record = {"key": "order-é", "value": {"id": 7, "note": None}}
        self.http.ok("POST", "/topics/keys", {"value_schema": AVRO, "records": [record]}, media_type("avro"))
        self.assertEqual(json.loads(self.node.run("consume", "keys", "--exit", "--json"))["key"], "order-é")
        self.assertLessEqual(record.items(), self.http.read(self.http.consumer("keys", ["keys"], {"format": "avro"}), 1)[0].items())

    def test_a_setting_makes_every_decimal_string_bytes(self):
        node = Node({"coreline.http.proxy.avro.decimal.strings": "bytes"})
        self.addCleanup(node.close)
        body = {"value_schema": json.dumps({"type": "bytes", "logicalType": "decimal", "precision": 10}), "records": [{"value": "5"}]}
        self.assertEqual([http.send("POST", "/topics/decimal", body, media_type("avro")).status for http in (self.http, node.start().http)], [422, 200])
        self.assertEqual(node.run("consume", "decimal", "--exit", "--decode").strip(' "\n'), "53")

    def test_the_console_produces_by_schema(self):
        for kind, schema in [("AVRO", AVRO), ("JSON", JSON_SCHEMA), ("PROTOBUF", PROTOBUF)]:
            topic = f"console-{kind}"
            self.http.create_topic(topic, coreline_value_schema_validation="true")
            self.http.ok("POST", f"/subjects/{topic}-value/versions", {"schemaType": kind, "schema": schema}, "application/json")
            self.http.ok("POST", f"/subjects/{topic}-key/versions", {"schema": '"string"'}, "application/json")
            forms = [{"topic": topic, "key": "k", "value": value, "step": "apply"} for value in (json.dumps(ORDER), '{"id": "seven"}', "{")]
            self.assertEqual([self.http.send("POST", "/console/actions/produce", urlencode(form)).status for form in forms], [303, 400, 400], kind)
            self.assertEqual(json.loads(self.node.run("consume", topic, "--exit", "--decode")), ORDER)
            self.assertEqual(json.loads(self.node.run("consume", topic, "--exit", "--json"))["key"][-2:], "\x02k")

    def test_a_header_may_name_the_schema(self):
        order, context = order_class(), SerializationContext("headers", MessageField.VALUE, [])
        value = ProtobufSerializer(order, self.registry, {"schema.id.serializer": header_schema_id_serializer})(order(**ORDER), context)
        self.assertEqual(value, order(**ORDER).SerializeToString())
        producer = Producer({"bootstrap.servers": self.node.address})
        producer.produce("headers", value, headers=context.headers)
        producer.flush(PATIENCE_S)
        self.assertEqual(self.http.read(self.http.consumer("headers", ["headers"], {"format": "protobuf"}), 1)[0]["value"], ORDER)

    def test_a_schema_with_rules_is_not_used_without_them(self):
        rules = {"domainRules": [{"name": "positive", "kind": "CONDITION", "type": "CEL", "mode": "WRITE", "expr": "message.id > 0"}]}
        self.http.ok("POST", "/subjects/rules-value/versions", {"schema": AVRO, "ruleSet": rules}, "application/json")
        self.assertIn("has rules", self.http.send("POST", f"{self.v3}/topics/rules/records", {"value": {"data": {"id": -1}}}).text)

    def test_references_are_resolved(self):
        inner, references = "int", []
        for name in ("C", "B", "A"):
            schema = json.dumps({"type": "record", "name": name, "fields": [{"name": "in", "type": inner}]})
            self.http.ok("POST", f"/subjects/{name}/versions", {"schema": schema, "references": references}, "application/json")
            inner, references = name, [{"name": name, "subject": name, "version": 1}]
        value = {"in": {"in": {"in": 5}}}
        self.http.ok("POST", f"{self.v3}/topics/references/records", {"key": {"subject": "A", "schema_version": 1, "data": value}})
        self.assertEqual(self.http.read(self.http.consumer("references", ["references"], {"format": "avro"}), 1)[0]["key"], value)

    def test_errors_are_reported_for_each_record(self):
        data = [
            {"type": "AVRO", "schema": '"int"'},
            {"type": "AVRO", "schema": '"boolean"'},
            {"schema_id": 9999},
            {"type": "PROTOBUF"},
            {"type": "AVRO", "schema": "{"},
        ]
        response = self.http.send("POST", f"{self.v3}/topics/errors/records", "".join(json.dumps({"value": one | {"data": 1}}) for one in data))
        self.assertEqual([json.loads(line)["error_code"] for line in response.text.splitlines()], [200, 409, 42205, 42205, 42205])

    def test_a_tail_passes_more_schemas_than_one_fetch_looks_up(self):
        for n in range(20):
            self.http.ok(
                "POST",
                f"{self.v3}/topics/many/records",
                {"value": {"type": "AVRO", "subject": f"s{n}", "schema": json.dumps({"type": "enum", "name": "E", "symbols": [f"S{n}"]}), "data": f"S{n}"}},
            )
        self.http.ok("POST", f"{self.v3}/topics/many/records", {"value": {"type": "BINARY", "data": "AAAPAAAC"}})
        text = self.http.send("GET", "/topics/many/events?format=avro&from=earliest&limit=21").text
        events = [json.loads(line[6:]) for line in text.splitlines() if line.startswith("data: ")]
        self.assertEqual([event["value"] for event in events], [f"S{n}" for n in range(20)] + ["AAAPAAAC"])
        self.assertIn("not found", events[20]["error"])
