// Runs the share consumer of franz-go against a broker, and prints what must be the same on every broker: franz HOST:PORT.
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const name, records = "gs-queue", 300

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// prepare configures the group, and creates and fills its topic.
func prepare(ctx context.Context, client *kgo.Client) {
	configure := kmsg.NewPtrIncrementalAlterConfigsRequest()
	earliest := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "share.auto.offset.reset", Value: new("earliest")}
	configure.Resources = append(configure.Resources, kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: 32, ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{earliest},
	})
	configured, err := configure.RequestWith(ctx, client)
	must(err)
	must(kerr.ErrorForCode(configured.Resources[0].ErrorCode))
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 3, ReplicationFactor: 1})
	created, err := create.RequestWith(ctx, client)
	must(err)
	must(kerr.ErrorForCode(created.Topics[0].ErrorCode))
	var all []*kgo.Record
	for number := range records {
		all = append(all, &kgo.Record{Topic: name, Key: []byte(strconv.Itoa(number)), Value: []byte(strconv.Itoa(number))})
	}
	must(client.ProduceSync(ctx, all...).FirstErr())
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Second)
	defer cancel()
	producer, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(100*time.Millisecond))
	must(err)
	defer producer.Close()
	prepare(ctx, producer)
	var failed atomic.Int32
	count := func(_ *kgo.Client, results kgo.ShareAckResults) {
		for _, result := range results {
			if result.Err != nil {
				failed.Add(1)
			}
		}
	}
	consumer, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.ShareGroup(name), kgo.ConsumeTopics(name),
		kgo.ShareAckCallback(count), kgo.FetchMaxWait(200*time.Millisecond))
	must(err)
	// Every tenth record is released once, and the one after it is rejected.
	deliveries := map[int][]int32{}
	for total := 0; total < records+records/10; {
		fetches := consumer.PollFetches(ctx)
		must(ctx.Err())
		for _, record := range fetches.Records() {
			number, err := strconv.Atoi(string(record.Value))
			must(err)
			deliveries[number] = append(deliveries[number], record.DeliveryCount())
			total++
			switch {
			case number%10 == 0 && record.DeliveryCount() == 1:
				record.Ack(kgo.AckRelease)
			case number%10 == 1:
				record.Ack(kgo.AckReject)
			default:
				record.Ack(kgo.AckAccept)
			}
		}
		must(consumer.FlushAcks(ctx))
	}
	consumer.Close()
	histories := map[string]int{}
	for number, counts := range deliveries {
		histories[fmt.Sprint(number%10, counts)]++
	}
	fmt.Println(len(deliveries), "records,", failed.Load(), "failed acknowledgements")
	fmt.Println(histories)
}
