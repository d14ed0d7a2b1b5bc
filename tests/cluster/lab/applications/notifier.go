// Notifier writes a notification for each event, at least once.
//
// With --bug, it ignores the result of the delivery.
package main

import (
	"context"
	"flag"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	bug := flag.Bool("bug", false, "ignore delivery errors")
	flag.Parse()
	ctx := context.Background()
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.ConsumerGroup("notifier"),
		kgo.ConsumeTopics(os.Getenv("LAB_INPUT_TOPIC")),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.DisableAutoCommit(),
		kgo.DefaultProduceTopic(os.Getenv("LAB_OUTPUT_TOPIC")),
	)
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print("a fetch failed: ", err) })
		events := fetches.Records()
		var notifications []*kgo.Record
		for _, event := range events {
			notifications = append(notifications, &kgo.Record{Key: event.Key, Value: event.Value})
		}
		if err := client.ProduceSync(ctx, notifications...).FirstErr(); err != nil && !*bug {
			log.Fatal("a delivery failed: ", err)
		}
		if err := client.CommitRecords(ctx, events...); err != nil {
			log.Print("the commit failed: ", err)
		}
	}
}
