package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"sort"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type partition struct {
	topic string
	p     int32
}

// A member of a consumer group, which notes what it does as it happens: it may be killed. A
// rebalance waits until what was polled is committed, so only one goroutine is here at a time.
type member struct {
	out      *os.File
	ahead    int64
	assigned map[partition]bool
	pending  map[string]map[int32]kgo.EpochOffset // processed, to be committed
	err      error
}

type rows [][]any

func (m *member) note(kind string, r rows) {
	if len(r) > 0 || kind == "assigned" {
		line, _ := json.Marshal(map[string]rows{kind: r})
		m.out.Write(append(line, '\n'))
	}
}

func (m *member) assign(changed map[string][]int32, ours bool) {
	for topic, partitions := range changed {
		for _, p := range partitions {
			if ours {
				m.assigned[partition{topic, p}] = true
			} else {
				delete(m.assigned, partition{topic, p})
			}
		}
	}
	r := rows{}
	for tp := range m.assigned {
		r = append(r, []any{tp.topic, tp.p})
	}
	sort.Slice(r, func(i, j int) bool {
		return r[i][0].(string) < r[j][0].(string) ||
			r[i][0] == r[j][0] && r[i][1].(int32) < r[j][1].(int32)
	})
	m.note("assigned", r)
}

func (m *member) process(records []*kgo.Record) {
	r := rows{}
	for _, record := range records {
		r = append(r, []any{record.Topic, record.Partition, record.Offset, tohex(record.Key)})
		if m.pending[record.Topic] == nil {
			m.pending[record.Topic] = map[int32]kgo.EpochOffset{}
		}
		m.pending[record.Topic][record.Partition] = kgo.EpochOffset{
			Epoch: record.LeaderEpoch, Offset: record.Offset + 1 + m.ahead}
	}
	m.note("processed", r)
}

func (m *member) commit(client *kgo.Client) {
	if len(m.pending) == 0 {
		return
	}
	var failed error
	client.CommitOffsetsSync(context.Background(), m.pending,
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, answer *kmsg.OffsetCommitResponse, err error) {
			failed = err
			for i := 0; err == nil && i < len(answer.Topics); i++ {
				for _, p := range answer.Topics[i].Partitions {
					failed = errors.Join(failed, kerr.ErrorForCode(p.ErrorCode))
				}
			}
		})
	if errors.Is(failed, kerr.RebalanceInProgress) {
		return // again after the next batch, or before a partition is given away
	}
	if failed != nil {
		m.err = failed
		return
	}
	r := rows{}
	for topic, partitions := range m.pending {
		for p, offset := range partitions {
			r = append(r, []any{topic, p, offset.Offset})
		}
	}
	m.note("committed", r)
	m.pending = map[string]map[int32]kgo.EpochOffset{}
}

func join(c *command) error {
	out, err := os.Create(c.Out)
	if err != nil {
		return err
	}
	defer out.Close()
	m := &member{out: out, ahead: c.Ahead, assigned: map[partition]bool{},
		pending: map[string]map[int32]kgo.EpochOffset{}}
	options := []kgo.Opt{
		kgo.SeedBrokers(c.Bootstrap), kgo.ConsumerGroup(c.Group), kgo.ConsumeTopics(c.Topics...),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.SessionTimeout(time.Duration(c.SessionMs) * time.Millisecond),
		kgo.HeartbeatInterval(300 * time.Millisecond),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, added map[string][]int32) {
			m.assign(added, true)
		}),
		kgo.OnPartitionsRevoked(func(_ context.Context, client *kgo.Client, lost map[string][]int32) {
			m.commit(client)
			m.assign(lost, false)
		}),
	}
	if c.Protocol == "consumer" {
		options = append(options, consumerProtocol...)
	} else {
		options = append(options, kgo.Balancers(kgo.CooperativeStickyBalancer()))
	}
	if c.Instance != "" {
		options = append(options, kgo.InstanceID(c.Instance))
	}
	client, err := newClient(options...)
	if err != nil {
		return err
	}
	for m.err == nil {
		// A commit that a rebalance has refused must come before the end.
		if _, err := os.Stat(c.Until); err == nil && len(m.pending) == 0 {
			break
		}
		ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		m.process(client.PollRecords(ctx, 50).Records())
		cancel()
		m.commit(client)
		client.AllowRebalance()
	}
	client.CloseAllowingRebalance()
	return m.err
}

func committed(ctx context.Context, admin *kadm.Client, c *command) (answer, error) {
	found, err := admin.FetchOffsets(ctx, c.Group)
	list := make([]int64, c.Partitions)
	for p := range list {
		list[p] = -1
		if offset, ok := found.Lookup(c.Topic, int32(p)); ok {
			list[p] = offset.At
		}
	}
	return answer{"offsets": list}, err
}
