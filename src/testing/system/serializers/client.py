"""The Python client of matrix.py."""

import importlib
import json
import sys
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import MessageToDict, ParseDict


def message_class(full_name: str) -> Any:
    name = full_name.rpartition(".")[2]
    return getattr(importlib.import_module(f"{name.lower()}_pb2"), name)


def serialize(registry: Any, schemas: Path, topic: dict[str, Any]) -> Any:
    context = SerializationContext(topic["name"], MessageField.VALUE)
    if topic["format"] == "AVRO":
        return AvroSerializer(registry, (schemas / "order.avsc").read_text())(topic["value"], context)
    if topic["format"] == "JSON":
        return JSONSerializer((schemas / "order.json").read_text(), registry)(topic["value"], context)
    message = message_class(topic["message"])
    return ProtobufSerializer(message, registry)(ParseDict(topic["value"], message()), context)


def deserialize(registry: Any, topic: dict[str, Any], data: bytes) -> Any:
    context = SerializationContext(topic["name"], MessageField.VALUE)
    if topic["format"] == "AVRO":
        return AvroDeserializer(registry)(data, context)
    if topic["format"] == "JSON":
        return JSONDeserializer(None, schema_registry_client=registry)(data, context)
    return MessageToDict(ProtobufDeserializer(message_class(topic["message"]), {}, registry)(data, context))


def write(job: dict[str, Any], registry: Any) -> None:
    producer = Producer({"bootstrap.servers": job["broker"]})
    for topic in job["topics"]:
        producer.produce(topic["name"], serialize(registry, Path(job["schemas"]), topic), partition=0)
    if producer.flush(60):
        raise SystemExit("not all records were written")


def read(job: dict[str, Any], registry: Any) -> None:
    consumer = Consumer({"bootstrap.servers": job["broker"], "group.id": "python", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic["name"], 0, OFFSET_BEGINNING) for topic in job["topics"]])
    records: dict[Any, Any] = {record.topic(): record.value() for record in consumer.consume(len(job["topics"]), 60)}
    consumer.close()
    for topic in job["topics"]:
        try:
            print(json.dumps(deserialize(registry, topic, records[topic["name"]])))
        except Exception as error:
            print(json.dumps(repr(error)))


def main() -> None:
    job = json.load(sys.stdin)
    sys.path.append(job["schemas"])
    {"write": write, "read": read}[sys.argv[1]](job, SchemaRegistryClient({"url": job["registry"]}))


if __name__ == "__main__":
    main()
