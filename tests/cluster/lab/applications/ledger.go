// Ledger copies each entry exactly once. An error ends the process, whose next run begins at the committed offsets.
//
// With --bug, its producer retries without idempotence. That rules out transactions, so it commits after each delivery.
package main

import (
	"context"
	"flag"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

var ctx = context.Background()

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func copies(fetches kgo.Fetches) (records []*kgo.Record) {
	fetches.EachError(func(_ string, _ int32, err error) { log.Print("a fetch failed: ", err) })
	for _, entry := range fetches.Records() {
		records = append(records, &kgo.Record{Key: entry.Key, Value: entry.Value})
	}
	return records
}

func withoutIdempotence(options []kgo.Opt) {
	client, err := kgo.NewClient(append(options, kgo.DisableIdempotentWrite(), kgo.DisableAutoCommit())...)
	must(err)
	for {
		must(client.ProduceSync(ctx, copies(client.PollFetches(ctx))...).FirstErr())
		must(client.CommitUncommittedOffsets(ctx))
	}
}

func withTransactions(options []kgo.Opt) {
	session, err := kgo.NewGroupTransactSession(
		append(options, kgo.TransactionalID("ledger"), kgo.RequireStableFetchOffsets())...)
	must(err)
	_, _, err = session.Client().ProducerID(ctx) // This aborts the open transaction of an earlier run.
	must(err)
	for {
		records := copies(session.PollFetches(ctx))
		must(session.Begin())
		must(session.ProduceSync(ctx, records...).FirstErr())
		_, err := session.End(ctx, kgo.TryCommit)
		must(err)
	}
}

func main() {
	bug := flag.Bool("bug", false, "retry without idempotence")
	flag.Parse()
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.ConsumerGroup("ledger"),
		kgo.ConsumeTopics(os.Getenv("LAB_INPUT_TOPIC")),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.DefaultProduceTopic(os.Getenv("LAB_OUTPUT_TOPIC")),
	}
	if *bug {
		withoutIdempotence(options)
	} else {
		withTransactions(options)
	}
}
