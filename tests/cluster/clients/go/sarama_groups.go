// Sarama's consumer groups and transactions.
package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

func saramaCommitted(admin sarama.ClusterAdmin, group, topic string, count int32) ([]int64, error) {
	partitions := make([]int32, count)
	for p := range partitions {
		partitions[p] = int32(p)
	}
	r, err := admin.ListConsumerGroupOffsets(group, map[string][]int32{topic: partitions})
	if err != nil {
		return nil, err
	}
	found := make([]int64, count)
	for p := range found {
		block := r.GetBlock(topic, int32(p))
		if block == nil {
			return nil, sarama.ErrIncompleteResponse
		}
		found[p] = block.Offset
	}
	return found, nil
}

// A sarama.ConsumerGroupHandler that calls `process` with one run of a partition's records at a time.
type saramaHandler struct {
	mutex    sync.Mutex
	assigned func(map[string][]int32)
	process  func(sarama.ConsumerGroupSession, []*sarama.ConsumerMessage)
}

func (h *saramaHandler) Setup(session sarama.ConsumerGroupSession) error {
	h.assigned(session.Claims())
	return nil
}

func (h *saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h *saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for first := range claim.Messages() {
		messages := []*sarama.ConsumerMessage{first}
		for len(messages) < 50 && len(claim.Messages()) > 0 {
			if m, open := <-claim.Messages(); open {
				messages = append(messages, m)
			}
		}
		h.mutex.Lock()
		h.process(session, messages)
		h.mutex.Unlock()
	}
	return nil
}

// Stays in the group until the context ends.
func (h *saramaHandler) consume(ctx context.Context, client sarama.Client, name string, topics []string) error {
	group, err := sarama.NewConsumerGroupFromClient(name, client)
	if err != nil {
		return err
	}
	defer group.Close()
	for ctx.Err() == nil {
		if err := group.Consume(ctx, topics, h); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return unlessCanceled(context.Cause(ctx))
}

func saramaJoin(c *command) error {
	out, err := os.Create(c.Out)
	if err != nil {
		return err
	}
	defer out.Close()
	client, err := saramaClient(c, func(config *sarama.Config) {
		group := &config.Consumer.Group
		group.Session.Timeout = time.Duration(c.SessionMs) * time.Millisecond
		group.Heartbeat.Interval = 300 * time.Millisecond
		group.Rebalance.GroupStrategies = []sarama.BalanceStrategy{sarama.NewBalanceStrategyRoundRobin()}
		group.Rebalance.Retry.Max, group.Rebalance.Retry.Backoff = 100, 100*time.Millisecond
		group.InstanceId = c.Instance
	})
	if err != nil {
		return err
	}
	defer client.Close()
	admin, err := sarama.NewClusterAdminFromClient(client)
	if err != nil {
		return err
	}
	m := &member{out: out}
	handler := saramaHandler{
		assigned: func(claims map[string][]int32) {
			m.assigned = map[partition]bool{}
			m.assign(claims, true)
		},
		process: func(session sarama.ConsumerGroupSession, messages []*sarama.ConsumerMessage) {
			processed := rows{}
			for _, r := range messages {
				processed = append(processed, []any{r.Topic, r.Partition, r.Offset, tohex(r.Key)})
			}
			m.note("processed", processed)
			last := messages[len(messages)-1]
			session.MarkOffset(last.Topic, last.Partition, last.Offset+1+c.Ahead, "")
			session.Commit()
			// Commit does not tell whether it succeeded.
			if found, err := saramaCommitted(admin, c.Group, last.Topic, last.Partition+1); err == nil {
				m.note("committed", rows{{last.Topic, last.Partition, found[last.Partition]}})
			}
		},
	}
	ctx, cancel := untilExists(c.Until)
	defer cancel()
	return handler.consume(ctx, client, c.Group, c.Topics)
}

type saramaProducer struct {
	sarama.SyncProducer
	client sarama.Client
}

var saramaProducers = map[string]saramaProducer{}

func newSaramaProducer(c *command) (p saramaProducer, err error) {
	p.client, err = saramaClient(c, func(config *sarama.Config) {
		config.Producer.Idempotent, config.Net.MaxOpenRequests = true, 1
		config.Producer.Transaction.ID = c.ID
		config.Producer.Transaction.Timeout = time.Duration(c.TimeoutMs) * time.Millisecond
	})
	if err == nil {
		p.SyncProducer, err = sarama.NewSyncProducerFromClient(p.client)
	}
	return p, err
}

func (p saramaProducer) begin(messages []*sarama.ProducerMessage) error {
	if err := p.BeginTxn(); err != nil {
		return err
	}
	return saramaSend(p, messages)
}

func (p saramaProducer) end(commit bool) error {
	if commit {
		return p.CommitTxn()
	}
	return p.AbortTxn()
}

func (p saramaProducer) close() error {
	return errors.Join(p.Close(), p.client.Close())
}

// Calls `use` with the group's next c.Count committed records, while the consumer is still a member.
func saramaTake(ctx context.Context, c *command, use func([]*sarama.ConsumerMessage) error) error {
	client, err := saramaClient(c, func(config *sarama.Config) {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	})
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, finish := context.WithCancelCause(ctx)
	defer finish(nil)
	var taken []*sarama.ConsumerMessage
	handler := saramaHandler{
		assigned: func(map[string][]int32) {},
		process: func(_ sarama.ConsumerGroupSession, messages []*sarama.ConsumerMessage) {
			if taken = append(taken, messages...); len(taken) >= c.Count && ctx.Err() == nil {
				finish(use(taken[:c.Count]))
			}
		},
	}
	return handler.consume(ctx, client, c.Group, []string{c.Topic})
}

func saramaTransform(c *command, taken []*sarama.ConsumerMessage) error {
	producer, err := newSaramaProducer(c)
	if err != nil {
		return err
	}
	defer producer.close()
	var results []*sarama.ProducerMessage
	for _, r := range taken {
		results = append(results, &sarama.ProducerMessage{
			Topic: c.Sink, Partition: r.Partition, Value: sarama.ByteEncoder(bytes.ToUpper(r.Value))})
	}
	if err := producer.begin(results); err != nil {
		return err
	}
	for _, r := range taken {
		if err := producer.AddMessageToTxn(r, c.Group, nil); err != nil {
			return err
		}
	}
	return producer.end(c.Commit)
}

func saramaTransaction(ctx context.Context, c *command) (a answer, err error) {
	switch c.Do {
	case "txn_open":
		saramaProducers[c.Name], err = newSaramaProducer(c)
	case "txn_send":
		var messages []*sarama.ProducerMessage
		for _, r := range c.Records {
			messages = append(messages, &sarama.ProducerMessage{
				Topic: c.Topic, Partition: int32(r[0].(float64)), Value: sarama.StringEncoder(r[1].(string))})
		}
		err = saramaProducers[c.Name].begin(messages)
	case "txn_end":
		err = saramaProducers[c.Name].end(c.Commit)
	case "txn_close":
		err = saramaProducers[c.Name].close()
	case "txn_read":
		err = saramaTake(ctx, c, func(taken []*sarama.ConsumerMessage) error {
			var records rows
			for _, r := range taken {
				records = append(records, []any{r.Partition, string(r.Value)})
			}
			a = answer{"records": records}
			return nil
		})
	case "txn_transform":
		err = saramaTake(ctx, c, func(taken []*sarama.ConsumerMessage) error { return saramaTransform(c, taken) })
	}
	return a, err
}
