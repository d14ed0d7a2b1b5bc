// The commands for segmentio/kafka-go. Records are read with its Reader and sent with its Writer.
package main

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

type kafkaGo struct {
	dialer *kafka.Dialer
	client *kafka.Client
}

// Each command has its own transport, because a transport answers Metadata from a cache.
func newKafkaGo(bootstrap string) (library, error) {
	return func(ctx context.Context, c *command) (answer, error) {
		s, config, err := loadSecurity()
		if err != nil {
			return nil, err
		}
		mechanism, err := kafkaGoMechanism(s)
		if err != nil {
			return nil, err
		}
		if c.Bootstrap == "" {
			c.Bootstrap = bootstrap
		}
		transport := &kafka.Transport{DialTimeout: timeout, TLS: config, SASL: mechanism}
		defer transport.CloseIdleConnections()
		return kafkaGo{
			dialer: &kafka.Dialer{Timeout: timeout, TLS: config, SASLMechanism: mechanism},
			client: &kafka.Client{Addr: kafka.TCP(c.Bootstrap), Timeout: timeout, Transport: transport},
		}.run(ctx, c)
	}, nil
}

func kafkaGoMechanism(s security) (sasl.Mechanism, error) {
	switch s.Mechanism {
	case "PLAIN":
		return plain.Mechanism{Username: s.User, Password: s.Password}, nil
	case "SCRAM-SHA-256":
		return scram.Mechanism(scram.SHA256, s.User, s.Password)
	case "SCRAM-SHA-512":
		return scram.Mechanism(scram.SHA512, s.User, s.Password)
	}
	return nil, nil
}

func (k kafkaGo) run(ctx context.Context, c *command) (answer, error) {
	switch c.Do {
	case "version":
		return answer{"version": version("github.com/segmentio/kafka-go")}, nil
	case "create":
		topic := kafka.TopicConfig{Topic: c.Topic, NumPartitions: int(c.Partitions), ReplicationFactor: 1}
		for name, value := range c.Config {
			topic.ConfigEntries = append(topic.ConfigEntries, kafka.ConfigEntry{ConfigName: name, ConfigValue: value})
		}
		r, err := k.client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{topic}})
		if err != nil {
			return nil, err
		}
		return nil, r.Errors[c.Topic]
	case "describe":
		return k.describe(ctx, c)
	case "config":
		return k.config(ctx, c)
	case "alter":
		return nil, k.alter(ctx, c)
	case "grow":
		r, err := k.client.CreatePartitions(ctx, &kafka.CreatePartitionsRequest{
			Topics: []kafka.TopicPartitionsConfig{{Name: c.Topic, Count: c.Partitions}}})
		if err != nil {
			return nil, err
		}
		return nil, r.Errors[c.Topic]
	case "offsets":
		found, err := k.offsets(ctx, c, c.At)
		return answer{"offsets": found}, err
	case "delete":
		r, err := k.client.DeleteTopics(ctx, &kafka.DeleteTopicsRequest{Topics: []string{c.Topic}})
		if err != nil {
			return nil, err
		}
		return nil, r.Errors[c.Topic]
	case "produce":
		return nil, k.produce(ctx, c)
	case "read":
		return nil, readToEnd(ctx, c, func(at any) ([]int64, error) { return k.offsets(ctx, c, at) }, k.records)
	case "follow":
		return nil, follow(c, k.records)
	case "join":
		return nil, k.join(c)
	case "committed":
		return k.committed(ctx, c)
	}
	return nil, errors.New("unknown command")
}

func (k kafkaGo) describe(ctx context.Context, c *command) (answer, error) {
	r, err := k.client.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{c.Topic}})
	if err != nil {
		return nil, err
	}
	led := 0
	for _, p := range r.Topics[0].Partitions {
		if p.Leader.Host != "" {
			led++
		}
	}
	return answer{"partitions": led}, r.Topics[0].Error
}

func (k kafkaGo) config(ctx context.Context, c *command) (answer, error) {
	r, err := k.client.DescribeConfigs(ctx, &kafka.DescribeConfigsRequest{
		Resources: []kafka.DescribeConfigRequestResource{
			{ResourceType: kafka.ResourceTypeTopic, ResourceName: c.Topic, ConfigNames: c.Names}}})
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	for _, entry := range r.Resources[0].ConfigEntries {
		values[entry.ConfigName] = entry.ConfigValue
	}
	return answer{"config": values}, r.Resources[0].Error
}

func (k kafkaGo) alter(ctx context.Context, c *command) error {
	resource := kafka.IncrementalAlterConfigsRequestResource{
		ResourceType: kafka.ResourceTypeTopic, ResourceName: c.Topic}
	for name, value := range c.Config {
		resource.Configs = append(resource.Configs, kafka.IncrementalAlterConfigsRequestConfig{
			Name: name, Value: value, ConfigOperation: kafka.ConfigOperationSet})
	}
	r, err := k.client.IncrementalAlterConfigs(ctx, &kafka.IncrementalAlterConfigsRequest{
		Resources: []kafka.IncrementalAlterConfigsRequestResource{resource}})
	if err != nil {
		return err
	}
	return r.Resources[0].Error
}

// Asks on a partition's own connection, as the Reader does.
func (k kafkaGo) offsets(ctx context.Context, c *command, at any) ([]int64, error) {
	found := make([]int64, c.Partitions)
	for p := range found {
		conn, err := k.dialer.DialLeader(ctx, "tcp", c.Bootstrap, c.Topic, p)
		if err != nil {
			return nil, err
		}
		if ms, isTime := at.(float64); isTime {
			found[p], err = conn.ReadOffset(time.UnixMilli(int64(ms)))
		} else if at == "earliest" {
			found[p], err = conn.ReadFirstOffset()
		} else {
			found[p], err = conn.ReadLastOffset()
		}
		conn.Close()
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (k kafkaGo) produce(ctx context.Context, c *command) error {
	notes, err := load(c.Plan)
	if err != nil {
		return err
	}
	messages := make([]kafka.Message, len(notes))
	for i := range notes {
		m := &messages[i]
		m.Time, m.WriterData = time.UnixMilli(notes[i].Timestamp), &notes[i]
		m.Key, m.Value, err = notes[i].decode(func(name string, value []byte) {
			m.Headers = append(m.Headers, kafka.Header{Key: name, Value: value})
		})
		if err != nil {
			return err
		}
	}
	codecs := map[string]kafka.Compression{
		"gzip": kafka.Gzip, "snappy": kafka.Snappy, "lz4": kafka.Lz4, "zstd": kafka.Zstd}
	writer := &kafka.Writer{
		Addr: k.client.Addr, Transport: k.client.Transport, Topic: c.Topic, RequiredAcks: kafka.RequireAll,
		Compression: codecs[c.Compression], BatchTimeout: 5 * time.Millisecond,
		Balancer: kafka.BalancerFunc(func(m kafka.Message, _ ...int) int {
			return int(m.WriterData.(*line).Partition)
		}),
		Completion: func(sent []kafka.Message, _ error) {
			for _, m := range sent {
				note := m.WriterData.(*line)
				note.Offset, note.AnsweredTimestamp = m.Offset, m.Time.UnixMilli()
			}
		},
	}
	err = writer.WriteMessages(ctx, messages...)
	writer.Close()
	var each kafka.WriteErrors
	if errors.As(err, &each) {
		err = errors.Join(each...)
	}
	if err != nil {
		return err
	}
	return save(c.Out, notes)
}

func (k kafkaGo) records(ctx context.Context, c *command, deliver func(line)) error {
	return inParallel(ctx, c.Starts, func(ctx context.Context, s start) error {
		// MaxWait is also the Reader's deadline for the response.
		config := kafka.ReaderConfig{Brokers: []string{c.Bootstrap}, Dialer: k.dialer, Topic: s.Topic,
			Partition: int(s.Partition), MinBytes: 1, MaxBytes: int(c.FetchBytes), MaxWait: 3 * fetchWait}
		if c.Committed {
			config.IsolationLevel = kafka.ReadCommitted
		}
		reader := kafka.NewReader(config)
		defer func() { go reader.Close() }() // Close waits for the Fetch that is under way
		if err := reader.SetOffset(s.Offset); err != nil {
			return err
		}
		for {
			m, err := reader.FetchMessage(ctx)
			if err != nil {
				return err
			}
			headers := [][]*string{}
			for i := range m.Headers {
				headers = append(headers, []*string{&m.Headers[i].Key, tohex(m.Headers[i].Value)})
			}
			deliver(line{Topic: m.Topic, Partition: int32(m.Partition), Offset: m.Offset,
				Timestamp: m.Time.UnixMilli(), Key: tohex(m.Key), Value: tohex(m.Value), Headers: headers})
		}
	})
}

// A Reader with a group id does not tell its assignment, so this uses the ConsumerGroup beneath it.
func (k kafkaGo) join(c *command) error {
	out, err := os.Create(c.Out)
	if err != nil {
		return err
	}
	defer out.Close()
	group, err := kafka.NewConsumerGroup(kafka.ConsumerGroupConfig{
		ID: c.Group, Brokers: []string{c.Bootstrap}, Dialer: k.dialer, Topics: c.Topics,
		GroupBalancers: []kafka.GroupBalancer{kafka.RoundRobinGroupBalancer{}},
		SessionTimeout: time.Duration(c.SessionMs) * time.Millisecond, Timeout: timeout,
		HeartbeatInterval: 300 * time.Millisecond, JoinGroupBackoff: 100 * time.Millisecond})
	if err != nil {
		return err
	}
	defer group.Close()
	ctx, cancel := untilExists(c.Until)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	for {
		generation, err := group.Next(ctx)
		if ctx.Err() != nil {
			return unlessCanceled(context.Cause(ctx))
		}
		if errors.Is(err, kafka.RebalanceInProgress) {
			continue
		}
		if err != nil {
			return err
		}
		generation.Start(func(ended context.Context) {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			context.AfterFunc(ended, cancel) // `ended` has an error of its own
			if err := k.consume(ctx, *c, generation, &member{out: out}); err != nil {
				fail(err)
			}
		})
	}
}

// Processes the assigned partitions until the generation ends. It commits every 50 ms, and at the end.
func (k kafkaGo) consume(ctx context.Context, c command, generation *kafka.Generation, m *member) error {
	assigned := rows{}
	for topic, partitions := range generation.Assignments {
		for _, p := range partitions {
			assigned = append(assigned, []any{topic, p.ID})
			c.Starts = append(c.Starts, start{topic, int32(p.ID), p.Offset})
		}
	}
	m.note("assigned", assigned)
	c.FetchBytes = 1 << 20
	lines, ended := make(chan line), make(chan error, 1)
	go func() { ended <- k.records(ctx, &c, func(l line) { lines <- l }) }()

	pending := map[string]map[int]int64{}
	commit := func() error {
		if err := generation.CommitOffsets(pending); err != nil {
			return err
		}
		committed := rows{}
		for topic, offsets := range pending {
			for p, offset := range offsets {
				committed = append(committed, []any{topic, p, offset})
			}
		}
		m.note("committed", committed)
		clear(pending)
		return nil
	}
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case l := <-lines:
			m.note("processed", rows{{l.Topic, l.Partition, l.Offset, l.Key}})
			if pending[l.Topic] == nil {
				pending[l.Topic] = map[int]int64{}
			}
			pending[l.Topic][int(l.Partition)] = l.Offset + 1 + c.Ahead
		case <-ticker.C:
			if err := commit(); err != nil {
				return err
			}
		case err := <-ended:
			return errors.Join(unlessCanceled(err), commit())
		}
	}
}

func (k kafkaGo) committed(ctx context.Context, c *command) (answer, error) {
	partitions := make([]int, c.Partitions)
	for p := range partitions {
		partitions[p] = p
	}
	r, err := k.client.OffsetFetch(ctx, &kafka.OffsetFetchRequest{
		GroupID: c.Group, Topics: map[string][]int{c.Topic: partitions}})
	if err != nil {
		return nil, err
	}
	found := make([]int64, c.Partitions)
	for _, p := range r.Topics[c.Topic] {
		found[p.Partition] = p.CommittedOffset
	}
	return answer{"offsets": found}, r.Error
}
