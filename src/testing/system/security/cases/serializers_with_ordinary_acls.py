"""Serializers must work with the ACLs that the manual gives to producers and consumers, without rights on other teams' data.

The producer has --producer on its topics and the consumer --consumer. An administrator has registered the schemas. The producer looks them
up, as is usual in production, or registers them again. The file of the Protobuf record imports another one, which has a subject of its own.
"""

# tests: rotating jvm

from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from system.security.group_members import PASSWORD, create_user, secured
from harness.cases.three_nodes import finish

pool = descriptor_pool.Default()
pool.Add(descriptor_pb2.FileDescriptorProto(name="money.proto", syntax="proto3", message_type=[{"name": "Money"}]))
total = {"name": "total", "number": 1, "type": "TYPE_MESSAGE", "type_name": ".Money"}
pool.Add(
    descriptor_pb2.FileDescriptorProto(name="payment.proto", syntax="proto3", dependency=["money.proto"], message_type=[{"name": "Payment", "field": [total]}])
)
Payment = message_factory.GetMessageClass(pool.FindMessageTypeByName("Payment"))
LOOKS_UP = {"auto.register.schemas": False}


def registry(user):
    return SchemaRegistryClient({"url": f"http://{cluster.address(1, 4)}", "basic.auth.user.info": f"{user}:{PASSWORD}"})


def is_refused(step, user):
    try:
        step(registry(user))
        return False
    except SchemaRegistryError as error:
        assert error.http_status_code == 403, error
        return True


with secured() as cluster:
    cluster.begin()
    for user in "admin", "producer", "consumer", "outsider":
        create_user(cluster, user)
    for acl in (
        "producer --producer --topic orders --topic payments",
        "consumer --consumer --topic payments --group billing",
        "outsider --producer --topic other",
    ):
        cluster.run("acl", "add", "--allow-principal", *f"User:{acl}".split())
    orders, payments = (SerializationContext(topic, MessageField.VALUE) for topic in ("orders", "payments"))
    AvroSerializer(registry("admin"), '"string"')("first", orders)
    record = ProtobufSerializer(Payment, registry("admin"))(Payment(), payments)
    steps = {
        "Avro lookup": ("producer", lambda client: AvroSerializer(client, '"string"', conf=LOOKS_UP)("second", orders)),
        "latest version": ("producer", lambda client: AvroSerializer(client, conf={**LOOKS_UP, "use.latest.version": True})("third", orders)),
        "Protobuf lookup": ("producer", lambda client: ProtobufSerializer(Payment, client, LOOKS_UP)(Payment(), payments)),
        "Protobuf registration": ("producer", lambda client: ProtobufSerializer(Payment, client)(Payment(), payments)),
        "Protobuf import": ("consumer", lambda client: ProtobufDeserializer(Payment, schema_registry_client=client)(record, payments)),
    }
    wrong = [name for name, (user, step) in steps.items() if is_refused(step, user) or not is_refused(step, "outsider")]
finish(not wrong, f"{len(wrong)} of {len(steps)} steps were refused to their user, or allowed to an outsider: {wrong}")
