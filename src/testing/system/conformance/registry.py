"""Uses schemas as applications do, with confluent-kafka's client and serializers: python registry.py HOST:PORT URL URL [kafka].

The URLs are those of two registries that work on the same topic. With `kafka`, the broker does not check schemas itself. Ends with
an error at the first answer that is not the expected one.
"""
import json
import sys
from urllib.request import Request, urlopen

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import (
    Rule,
    RuleKind,
    RuleMode,
    RuleSet,
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    ServerConfig,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

BOOTSTRAP, URL, BESIDE, *others = sys.argv[1:]
CHECKS_RECORDS = others != ["kafka"]
checks = 0


def client(url=URL):
    """A client remembers answers, so each question that may have another answer now needs a new one."""
    return SchemaRegistryClient({"url": url})


def expect(what, found, expected):
    global checks
    checks += 1
    if found != expected:
        sys.exit(f"{what}: expected {expected!r}, got {found!r}")


def refused(what, code, word, request):
    """Checks that a request gets an error with this number or status, whose text has this word."""
    global checks
    checks += 1
    try:
        answer = request()
    except SchemaRegistryError as error:
        if code not in (error.error_code, error.http_status_code) or word not in str(error):
            sys.exit(f"{what}: expected error {code} with the word {word!r}, got {error}")
    else:
        sys.exit(f"{what}: expected error {code}, got {answer!r}")


def record(name, *fields):
    return json.dumps({"type": "record", "name": name, "namespace": "shop", "fields": list(fields)})


ID = {"name": "id", "type": "long"}
ORDER = record("Order", ID)
WITH_DEFAULT = record("Order", ID, {"name": "note", "type": "string", "default": ""})
WITHOUT_DEFAULT = record("Order", ID, {"name": "email", "type": "string"})


def subjects():
    expect("types", sorted(client().get_schema_types()), ["AVRO", "JSON", "PROTOBUF"])
    expect("no subjects", client().get_subjects(), [])
    first = client().register_schema("orders-value", Schema(ORDER, "AVRO"))
    expect("the same schema again", client().register_schema("orders-value", Schema(ORDER, "AVRO")), first)
    expect("the same schema elsewhere", client().register_schema("copies-value", Schema(ORDER, "AVRO")), first)
    expect("a schema by its id", json.loads(client().get_schema(first).schema_str), json.loads(ORDER))
    found = client().lookup_schema("orders-value", Schema(ORDER, "AVRO"))
    expect("a registered schema", (found.schema_id, found.version), (first, 1))

    evolved = client().register_schema("orders-value", Schema(WITH_DEFAULT, "AVRO"))
    expect("a new schema has another id", evolved > first, True)
    wrong = Schema(WITHOUT_DEFAULT, "AVRO")
    refused("a field without a default", 409, "email", lambda: client().register_schema("orders-value", wrong))
    expect("the same question", client().test_compatibility("orders-value", wrong), False)
    refused("no schema", 42201, "", lambda: client().register_schema("orders-value", Schema('{"type": "no"}', "AVRO")))
    expect("level", client().get_compatibility(), "BACKWARD")
    client().set_compatibility("orders-value", "NONE")
    expect("level of a subject", client().get_compatibility("orders-value"), "NONE")
    client().register_schema("orders-value", wrong)
    expect("versions", client().get_versions("orders-value"), [1, 2, 3])
    expect("the latest version", client().get_latest_version("orders-value").version, 3)
    return first


def references():
    client().register_schema("address", Schema(record("Address", {"name": "town", "type": "string"}), "AVRO"))
    person = record("Person", {"name": "home", "type": "shop.Address"})
    refused("a missing reference", 42201, "Address", lambda: client().register_schema("person", Schema(person, "AVRO")))
    uses = [SchemaReference("shop.Address", "address", 1)]
    used = client().register_schema("person", Schema(person, "AVRO", uses))
    found = client().get_schema(used).references
    expect("references", [(one.name, one.subject, one.version) for one in found], [("shop.Address", "address", 1)])
    refused("a schema that others need", 42206, "", lambda: client().delete_version("address", 1))


def deletion(first):
    expect("a deleted version", client().delete_version("orders-value", 2), 2)
    expect("the others", client().get_versions("orders-value"), [1, 3])
    expect("a deleted subject", client().delete_subject("orders-value"), [1, 3])
    refused("it is gone", 40401, "orders-value", lambda: client().get_versions("orders-value"))
    expect("its records can be read", json.loads(client().get_schema(first).schema_str), json.loads(ORDER))
    expect("all is forgotten", sorted(client().delete_subject("orders-value", permanent=True)), [1, 2, 3])
    refused("again", 40401, "orders-value", lambda: client().delete_subject("orders-value", permanent=True))


def parcel_class():
    """Makes the class that protoc would write for a message."""
    kind = descriptor_pb2.FieldDescriptorProto
    file = descriptor_pb2.FileDescriptorProto(name="parcel.proto", package="shop", syntax="proto3")
    message = file.message_type.add(name="Parcel")
    message.field.add(name="number", number=1, type=kind.TYPE_INT64, label=kind.LABEL_OPTIONAL)
    message.field.add(name="town", number=2, type=kind.TYPE_STRING, label=kind.LABEL_OPTIONAL)
    pool = descriptor_pool.Default()
    pool.AddSerializedFile(file.SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Parcel"))


def send(topic, value, headers=None):
    """Returns the name of the error, or None."""
    errors = []
    producer = Producer({"bootstrap.servers": BOOTSTRAP})
    producer.produce(topic, value, headers=headers, on_delivery=lambda error, _: errors.append(error and error.name()))
    producer.flush(60)
    return errors[0]


def read(topic):
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    message = consumer.poll(60)
    consumer.close()
    return message.value()


def serializers():
    parcel = parcel_class()
    payment = json.dumps({"title": "Payment", "type": "object", "properties": {"cents": {"type": "integer"}}, "required": ["cents"]})
    # Deserializers refuse values of up to 5 bytes, even if a header names the schema.
    kinds = [
        ("avro", AvroSerializer(client(), ORDER), AvroDeserializer(client()), {"id": 7 << 40}),
        ("json", JSONSerializer(payment, client()), JSONDeserializer(payment, schema_registry_client=client()), {"cents": 250}),
        ("protobuf", ProtobufSerializer(parcel, client(), {"use.deprecated.format": False}),
         ProtobufDeserializer(parcel, {"use.deprecated.format": False}, client()), parcel(number=7, town="Basel")),
    ]
    checked = {"coreline.value.schema.validation": "true"} if CHECKS_RECORDS else {}
    topics = [NewTopic(topic, 1, config=checked) for topic, *_ in kinds]
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    for created in admin.create_topics(topics).values():
        created.result()
    for topic, serialize, deserialize, value in kinds:
        context = SerializationContext(topic, MessageField.VALUE)
        data = serialize(value, context)
        if CHECKS_RECORDS:
            expect(f"{topic}: a record without a schema", send(topic, b"text"), "INVALID_RECORD")
            expect(f"{topic}: a schema that nobody knows", send(topic, b"\0\0\0\x7f\xff" + data[5:]), "INVALID_RECORD")
        expect(f"{topic}: a good record", send(topic, data), None)
        expect(f"{topic}: what is read", deserialize(read(topic), context), value)
    in_header = {"schema.id.serializer": header_schema_id_serializer}
    writers = [
        AvroSerializer(client(), ORDER, conf=in_header),
        JSONSerializer(payment, client(), conf=in_header),
        ProtobufSerializer(parcel, client(), {"use.deprecated.format": False, **in_header}),
    ]
    for serialize, (topic, _, deserialize, value) in zip(writers, kinds, strict=True):
        context = SerializationContext(topic, MessageField.VALUE, [])
        data = serialize(value, context)
        if CHECKS_RECORDS:
            unknown = [("__value_schema_id", b"\1" + bytes(17))]
            expect(f"{topic}: a GUID that nobody knows", send(topic, data, unknown), "INVALID_RECORD")
        expect(f"{topic}: a GUID in a header", send(topic, data, context.headers), None)
        expect(f"{topic}: what is read by the GUID", deserialize(data, context), value)
    # Java registers the text of a schema, and Python asks for its descriptor.
    text = 'syntax = "proto3"; package shop; message Parcel { int64 number = 1 [deprecated = true]; string town = 2; }'
    number = client().register_schema("text-value", Schema(text, "PROTOBUF"))
    data = b"\0" + number.to_bytes(4, "big") + b"\0" + parcel(number=7).SerializeToString()
    read_as_text = kinds[2][2](data, SerializationContext("text", MessageField.VALUE))
    expect("a schema that was registered as text", read_as_text, parcel(number=7))
    if CHECKS_RECORDS:
        other = kinds[1][1]({"cents": 1}, SerializationContext("json", MessageField.VALUE))
        expect("a schema of another topic", send("avro", other), "INVALID_RECORD")


def contracts():
    """A client that registers a plain schema learns the rules that it must execute."""
    rule = Rule("never", None, RuleKind.CONDITION, RuleMode.WRITE, "CEL", None, None, "false", None, None, False)
    client().set_config("ruled-value", ServerConfig(override_rule_set=RuleSet(None, [rule])))
    found = client().register_schema_full_response("ruled-value", Schema(ORDER, "AVRO"))
    expect("the rules of a registration", [rule.expr for rule in found.schema.rule_set.domain_rules], ["false"])
    expect("a schema by its GUID", client().get_schema_by_guid(found.guid).rule_set.domain_rules[0].name, "never")


def contexts_and_aliases():
    in_eu = URL + "/contexts/.eu"
    expect("a context has its own ids", client(in_eu).register_schema("cars-value", Schema('"boolean"', "AVRO")), 1)
    expect("contexts", client().get_contexts(), [".", ".eu"])
    expect("its subjects", client(in_eu).get_subjects(), [":.eu:cars-value"])
    expect("an id in the context of a subject", client().get_schema(1, "cars-value").schema_str, '"boolean"')
    # The client has no call that sets an alias.
    alias = json.dumps({"alias": ":.eu:cars-value"}).encode()
    urlopen(Request(f"{URL}/config/autos-value", alias, {"Content-Type": "application/json"}, method="PUT")).close()
    expect("an alias", client(BESIDE).get_latest_version("autos-value").subject, ":.eu:cars-value")
    refused("a schema for an alias", 409, "cars-value", lambda: client().register_schema("autos-value", Schema(ORDER, "AVRO")))


def two_registries():
    """What one writes, the other knows at once."""
    client().set_compatibility("shared", "NONE")
    for here, there, text in [(URL, BESIDE, '"string"'), (BESIDE, URL, '"bytes"')]:
        number = client(here).register_schema("shared", Schema(text, "AVRO"))
        expect(f"a schema of {here}", client(there).get_schema(number).schema_str, text)
        found = client(there).lookup_schema("shared", Schema(text, "AVRO"))
        expect(f"the same by its text at {there}", found.schema_id, number)


first = subjects()
references()
deletion(first)
serializers()
contracts()
contexts_and_aliases()
two_registries()
print(f"{checks} answers of the registry are as expected")
