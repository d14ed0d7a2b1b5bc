// The commands txn_* of tests/cluster/README.md.
package main

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var producers = map[string]*kgo.Client{}

func producerOptions(c *command) []kgo.Opt {
	return []kgo.Opt{kgo.SeedBrokers(c.Bootstrap), kgo.TransactionalID(c.ID),
		kgo.TransactionTimeout(time.Duration(c.TimeoutMs) * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner())}
}

func consumerOptions(c *command) []kgo.Opt {
	return []kgo.Opt{kgo.SeedBrokers(c.Bootstrap), kgo.ConsumerGroup(c.Group),
		kgo.ConsumeTopics(c.Topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RequireStableFetchOffsets(), kgo.FetchMaxWait(50 * time.Millisecond)}
}

func txnOpen(ctx context.Context, c *command) error {
	client, err := newClient(producerOptions(c)...)
	if err != nil {
		return err
	}
	producers[c.Name] = client
	_, _, err = client.ProducerID(ctx)
	return err
}

func txnSend(ctx context.Context, c *command) error {
	var records []*kgo.Record
	for _, r := range c.Records {
		records = append(records, &kgo.Record{Topic: c.Topic, Partition: int32(r[0].(float64)),
			Value: []byte(r[1].(string))})
	}
	if err := producers[c.Name].BeginTransaction(); err != nil {
		return err
	}
	return producers[c.Name].ProduceSync(ctx, records...).FirstErr()
}

func take(ctx context.Context, poll func(context.Context, int) kgo.Fetches,
	count int) ([]*kgo.Record, error) {
	var taken []*kgo.Record
	for len(taken) < count {
		fetches := poll(ctx, count-len(taken))
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		taken = append(taken, fetches.Records()...)
	}
	return taken, nil
}

func txnRead(ctx context.Context, c *command) (answer, error) {
	client, err := newClient(consumerOptions(c)...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	taken, err := take(ctx, client.PollRecords, c.Count)
	var records [][]any
	for _, r := range taken {
		records = append(records, []any{r.Partition, string(r.Value)})
	}
	return answer{"records": records}, err
}

func txnTransform(ctx context.Context, c *command) error {
	session, err := kgo.NewGroupTransactSession(
		append(producerOptions(c), consumerOptions(c)...)...)
	if err != nil {
		return err
	}
	defer session.Close()
	taken, err := take(ctx, session.PollRecords, c.Count)
	if err == nil {
		err = session.Begin()
	}
	if err != nil {
		return err
	}
	var results []*kgo.Record
	for _, r := range taken {
		results = append(results,
			&kgo.Record{Topic: c.Sink, Partition: r.Partition, Value: bytes.ToUpper(r.Value)})
	}
	if err := session.ProduceSync(ctx, results...).FirstErr(); err != nil {
		return err
	}
	committed, err := session.End(ctx, kgo.TransactionEndTry(c.Commit))
	if err == nil && committed != c.Commit {
		return errors.New("the session has aborted the transaction")
	}
	return err
}
