// The commands share_* of tests/cluster/README.md.
package main

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var ackTypes = map[string]kgo.AckStatus{
	"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject, "renew": kgo.AckRenew,
}

type shareConsumer struct {
	client  *kgo.Client
	held    []*kgo.Record
	refusal atomic.Pointer[error] // The client's callback sets it.
}

var sharing *shareConsumer

func runShare(ctx context.Context, c *command) (answer, error) {
	switch c.Do {
	case "share_open":
		sharing = &shareConsumer{}
		return nil, sharing.open(c)
	case "share_poll":
		return sharing.poll(ctx)
	case "share_acknowledge":
		return nil, sharing.acknowledge(ctx, c.Types)
	}
	sharing.client.Close()
	return nil, nil
}

// franz-go has no modes. Each poll accepts the records of the last one that have no acknowledgement.
func (s *shareConsumer) open(c *command) (err error) {
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(c.Bootstrap, ",")...), kgo.ShareGroup(c.Group),
		kgo.ConsumeTopics(c.Topic), kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				s.refusal.Store(&err)
			}
		})}
	if c.Limit > 0 {
		options = append(options, kgo.ShareMaxRecords(c.Limit), kgo.ShareMaxRecordsStrict())
	}
	s.client, err = newClient(options...)
	return err
}

func (s *shareConsumer) poll(ctx context.Context) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	fetches := s.client.PollFetches(ctx)
	if err := fetches.Err(); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return nil, err
	}
	s.held = fetches.Records()
	records := [][]any{}
	for _, r := range s.held {
		records = append(records, []any{r.Partition, r.Offset, string(r.Value), r.DeliveryCount()})
	}
	return answer{"records": records}, nil
}

func (s *shareConsumer) acknowledge(ctx context.Context, types []string) error {
	for i, name := range types {
		s.held[i].Ack(ackTypes[name])
	}
	err := s.client.FlushAcks(ctx)
	if refusal := s.refusal.Swap(nil); refusal != nil {
		return *refusal
	}
	return err
}
