// The Go client of matrix.py.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"github.com/hamba/avro/v2"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type Topic struct {
	Name, Format, Message string
	Value                 json.RawMessage
}

var job struct {
	Broker, Registry, Schemas string
	Topics                    []Topic
}

type Customer struct {
	Name string `avro:"name" json:"name"`
}

// The JSON serializer derives its schema from this type.
type Order struct {
	ID       string   `avro:"id" json:"id"`
	Count    int64    `avro:"count" json:"count"`
	Tags     []string `avro:"tags" json:"tags"`
	Note     *string  `avro:"note" json:"note"`
	Customer Customer `avro:"customer" json:"customer"`
}

func (*Order) Schema() avro.Schema { return must(avro.ParseFiles(job.Schemas + "/order.avsc")) }

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func newMessage(name string) proto.Message {
	var set descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(must(os.ReadFile(job.Schemas+"/files.pb")), &set))
	found := must(must(protodesc.NewFiles(&set)).FindDescriptorByName(protoreflect.FullName(name)))
	return dynamicpb.NewMessage(found.(protoreflect.MessageDescriptor))
}

func serialize(registry schemaregistry.Client, topic Topic) ([]byte, error) {
	if topic.Format == "PROTOBUF" {
		message := newMessage(topic.Message)
		check(protojson.Unmarshal(topic.Value, message))
		return must(protobuf.NewSerializer(registry, serde.ValueSerde, protobuf.NewSerializerConfig())).Serialize(topic.Name, message)
	}
	var order Order
	check(json.Unmarshal(topic.Value, &order))
	if topic.Format == "AVRO" {
		return must(avrov2.NewSerializer(registry, serde.ValueSerde, avrov2.NewSerializerConfig())).Serialize(topic.Name, &order)
	}
	return must(jsonschema.NewSerializer(registry, serde.ValueSerde, jsonschema.NewSerializerConfig())).Serialize(topic.Name, &order)
}

// Returns the value as JSON.
func deserialize(registry schemaregistry.Client, topic Topic, data []byte) ([]byte, error) {
	var order Order
	var err error
	switch topic.Format {
	case "AVRO":
		err = must(avrov2.NewDeserializer(registry, serde.ValueSerde, avrov2.NewDeserializerConfig())).DeserializeInto(topic.Name, data, &order)
	case "JSON":
		config := jsonschema.NewDeserializerConfig()
		config.EnableValidation = true
		err = must(jsonschema.NewDeserializer(registry, serde.ValueSerde, config)).DeserializeInto(topic.Name, data, &order)
	default:
		deserializer := must(protobuf.NewDeserializer(registry, serde.ValueSerde, protobuf.NewDeserializerConfig()))
		// The name comes from the schema that the registry serves.
		deserializer.MessageFactory = func(_, name string) (any, error) { return newMessage(name), nil }
		message, err := deserializer.Deserialize(topic.Name, data)
		if err != nil {
			return nil, err
		}
		return protojson.Marshal(message.(proto.Message))
	}
	return must(json.Marshal(order)), err
}

func write(registry schemaregistry.Client) {
	producer := must(kafka.NewProducer(&kafka.ConfigMap{"bootstrap.servers": job.Broker}))
	defer producer.Close()
	delivered := make(chan kafka.Event)
	for _, topic := range job.Topics {
		record := kafka.Message{TopicPartition: kafka.TopicPartition{Topic: &topic.Name}, Value: must(serialize(registry, topic))}
		check(producer.Produce(&record, delivered))
		check((<-delivered).(*kafka.Message).TopicPartition.Error)
	}
}

func read(registry schemaregistry.Client) {
	consumer := must(kafka.NewConsumer(&kafka.ConfigMap{"bootstrap.servers": job.Broker, "group.id": "go", "fetch.wait.max.ms": 10}))
	defer consumer.Close()
	for _, topic := range job.Topics {
		check(consumer.Assign([]kafka.TopicPartition{{Topic: &topic.Name, Offset: kafka.OffsetBeginning}}))
		value, err := deserialize(registry, topic, must(consumer.ReadMessage(time.Minute)).Value)
		if err != nil {
			value = must(json.Marshal(err.Error()))
		}
		fmt.Println(string(value))
	}
}

func main() {
	check(json.NewDecoder(os.Stdin).Decode(&job))
	registry := must(schemaregistry.NewClient(schemaregistry.NewConfig(job.Registry)))
	map[string]func(schemaregistry.Client){"write": write, "read": read}[os.Args[1]](registry)
}
