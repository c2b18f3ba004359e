// The Node.js client of matrix.py. KafkaJS carries the records, because Confluent's client downloads a binary when it is installed.
const fs = require("node:fs");
const { createFileRegistry, createMutableRegistry, fromBinary, fromJson, toJson } = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const serdes = require("@confluentinc/schemaregistry");
const { Kafka, Partitioners, logLevel } = require("kafkajs");

const job = JSON.parse(fs.readFileSync(0, "utf8"));
const kafka = new Kafka({ brokers: [job.broker], logLevel: logLevel.NOTHING });
const registry = new serdes.SchemaRegistryClient({ baseURLs: [job.registry] });
const files = createFileRegistry(fromBinary(FileDescriptorSetSchema, fs.readFileSync(`${job.schemas}/files.pb`)));
const { VALUE } = serdes.SerdeType;

async function serialize({ name, format, message, value }) {
  if (format === "PROTOBUF") {
    const serializer = new serdes.ProtobufSerializer(registry, VALUE, { autoRegisterSchemas: true, registry: createMutableRegistry(files) });
    return serializer.serialize(name, fromJson(files.getMessage(message), value));
  }
  const [Serializer, file] = format === "AVRO" ? [serdes.AvroSerializer, "order.avsc"] : [serdes.JsonSerializer, "order.json"];
  await registry.register(`${name}-value`, { schemaType: format, schema: fs.readFileSync(`${job.schemas}/${file}`, "utf8") });
  return new Serializer(registry, VALUE, { useLatestVersion: true, validate: true }).serialize(name, value);
}

// The deserializers know only what the registry serves.
async function deserialize({ name, format }, data) {
  const Deserializer = { AVRO: serdes.AvroDeserializer, JSON: serdes.JsonDeserializer, PROTOBUF: serdes.ProtobufDeserializer }[format];
  const value = await new Deserializer(registry, VALUE, { validate: true }).deserialize(name, data);
  return format === "PROTOBUF" ? toJson(files.getMessage(value.$typeName), value) : value;
}

async function write() {
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  for (const topic of job.topics) {
    await producer.send({ topic: topic.name, messages: [{ value: await serialize(topic) }] });
  }
  await producer.disconnect();
}

async function read() {
  const consumer = kafka.consumer({ groupId: "node", maxWaitTimeInMs: 100 });
  const records = new Map();
  await consumer.subscribe({ topics: job.topics.map((topic) => topic.name), fromBeginning: true });
  await new Promise((resolve, reject) => {
    const eachMessage = async ({ topic, message }) => {
      if (records.set(topic, message.value).size === job.topics.length) resolve();
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
  for (const topic of job.topics) {
    console.log(JSON.stringify(await deserialize(topic, records.get(topic.name)).catch(String)));
  }
}

({ write, read })[process.argv[2]]();
