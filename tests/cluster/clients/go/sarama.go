// The commands for IBM/sarama. Its groups and transactions are in sarama_groups.go.
package main

import (
	"context"
	"errors"
	"time"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// Sarama leaves the SCRAM exchange to its user.
type scramClient struct {
	*scram.ClientConversation
	hash scram.HashGeneratorFcn
}

func (s *scramClient) Begin(user, password, authorizationID string) error {
	client, err := s.hash.NewClient(user, password, authorizationID)
	if err == nil {
		s.ClientConversation = client.NewConversation()
	}
	return err
}

type fixedToken string

func (t fixedToken) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

// Connects with the matrix's settings, after `adjust` has changed them.
func saramaClient(c *command, adjust func(*sarama.Config)) (sarama.Client, error) {
	s, tlsConfig, err := loadSecurity()
	if err != nil {
		return nil, err
	}
	config := sarama.NewConfig()
	config.Version = sarama.V2_8_0_0 // the default of the newest Sarama
	config.Admin.Timeout = timeout
	config.Metadata.Full = false
	config.Net.TLS.Enable, config.Net.TLS.Config = tlsConfig != nil, tlsConfig
	sasl := &config.Net.SASL
	sasl.Enable, sasl.Mechanism = s.Mechanism != "", sarama.SASLMechanism(s.Mechanism)
	sasl.User, sasl.Password, sasl.TokenProvider = s.User, s.Password, fixedToken(s.Token)
	sasl.GSSAPI = sarama.GSSAPIConfig{AuthType: sarama.KRB5_KEYTAB_AUTH, KeyTabPath: s.Keytab, Username: s.User,
		Realm: s.Realm, ServiceName: "kafka", KerberosConfigPath: s.KerberosConfig, DisablePAFXFAST: true}
	sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		if s.Mechanism == sarama.SASLTypeSCRAMSHA256 {
			return &scramClient{hash: scram.SHA256}
		}
		return &scramClient{hash: scram.SHA512}
	}
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Consumer.Return.Errors = true
	config.Consumer.MaxWaitTime = fetchWait
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Enable = false
	adjust(config)
	return sarama.NewClient([]string{c.Bootstrap}, config)
}

func newSarama(bootstrap string) (library, error) {
	return func(ctx context.Context, c *command) (answer, error) {
		if c.Bootstrap == "" {
			c.Bootstrap = bootstrap
		}
		switch c.Do {
		case "version":
			return answer{"version": version("github.com/IBM/sarama")}, nil
		case "produce":
			return nil, saramaProduce(c)
		case "follow":
			return nil, follow(c, saramaRecords)
		case "join":
			return nil, saramaJoin(c)
		case "txn_open", "txn_send", "txn_end", "txn_close", "txn_read", "txn_transform":
			return saramaTransaction(ctx, c)
		}
		client, err := saramaClient(c, func(*sarama.Config) {})
		if err != nil {
			return nil, err
		}
		defer client.Close()
		return saramaAdminister(ctx, client, c)
	}, nil
}

func saramaAdminister(ctx context.Context, client sarama.Client, c *command) (answer, error) {
	admin, err := sarama.NewClusterAdminFromClient(client)
	if err != nil {
		return nil, err
	}
	offsets := func(at any) ([]int64, error) { return saramaOffsets(client, c, at) }
	switch c.Do {
	case "create":
		config := map[string]*string{}
		for name := range c.Config {
			value := c.Config[name]
			config[name] = &value
		}
		return nil, admin.CreateTopic(c.Topic,
			&sarama.TopicDetail{NumPartitions: c.Partitions, ReplicationFactor: 1, ConfigEntries: config}, false)
	case "describe":
		topics, err := admin.DescribeTopics([]string{c.Topic})
		if err != nil {
			return nil, err
		}
		if topics[0].Err != sarama.ErrNoError {
			return nil, topics[0].Err
		}
		led := 0
		for _, p := range topics[0].Partitions {
			if p.Leader >= 0 {
				led++
			}
		}
		return answer{"partitions": led}, nil
	case "config":
		entries, err := admin.DescribeConfig(
			sarama.ConfigResource{Type: sarama.TopicResource, Name: c.Topic, ConfigNames: c.Names})
		values := map[string]string{}
		for _, entry := range entries {
			values[entry.Name] = entry.Value
		}
		return answer{"config": values}, err
	case "alter":
		changes := map[string]sarama.IncrementalAlterConfigsEntry{}
		for name := range c.Config {
			value := c.Config[name]
			changes[name] = sarama.IncrementalAlterConfigsEntry{Value: &value}
		}
		return nil, admin.IncrementalAlterConfig(sarama.TopicResource, c.Topic, changes, false)
	case "grow":
		return nil, admin.CreatePartitions(c.Topic, c.Partitions, nil, false)
	case "offsets":
		found, err := offsets(c.At)
		return answer{"offsets": found}, err
	case "delete_records":
		before := map[int32]int64{}
		for p, offset := range c.Before {
			before[int32(p)] = offset
		}
		return nil, admin.DeleteRecords(c.Topic, before)
	case "delete":
		return nil, admin.DeleteTopic(c.Topic)
	case "read":
		return nil, readToEnd(ctx, c, offsets, saramaRecords)
	case "committed":
		found, err := saramaCommitted(admin, c.Group, c.Topic, c.Partitions)
		return answer{"offsets": found}, err
	}
	return nil, errors.New("unknown command")
}

func saramaOffsets(client sarama.Client, c *command, at any) (found []int64, err error) {
	timestamp := sarama.OffsetNewest
	if ms, isTime := at.(float64); isTime {
		timestamp = int64(ms)
	} else if at == "earliest" {
		timestamp = sarama.OffsetOldest
	}
	found = make([]int64, c.Partitions)
	for p := 0; p < len(found) && err == nil; p++ {
		found[p], err = client.GetOffset(c.Topic, int32(p), timestamp)
	}
	return found, err
}

// A nil slice in an Encoder would not be a null.
func saramaBytes(b []byte) sarama.Encoder {
	if b == nil {
		return nil
	}
	return sarama.ByteEncoder(b)
}

func saramaSend(producer sarama.SyncProducer, messages []*sarama.ProducerMessage) error {
	err := producer.SendMessages(messages)
	var each sarama.ProducerErrors
	if errors.As(err, &each) {
		return each[0].Err
	}
	return err
}

func saramaProduce(c *command) error {
	notes, err := load(c.Plan)
	if err != nil {
		return err
	}
	messages := make([]*sarama.ProducerMessage, len(notes))
	for i, note := range notes {
		m := &sarama.ProducerMessage{Topic: c.Topic, Partition: note.Partition, Timestamp: time.UnixMilli(note.Timestamp)}
		key, value, err := note.decode(func(name string, value []byte) {
			m.Headers = append(m.Headers, sarama.RecordHeader{Key: []byte(name), Value: value})
		})
		if err != nil {
			return err
		}
		m.Key, m.Value, messages[i] = saramaBytes(key), saramaBytes(value), m
	}
	client, err := saramaClient(c, func(config *sarama.Config) {
		config.Producer.Compression = map[string]sarama.CompressionCodec{
			"gzip": sarama.CompressionGZIP, "snappy": sarama.CompressionSnappy,
			"lz4": sarama.CompressionLZ4, "zstd": sarama.CompressionZSTD}[c.Compression]
		config.Producer.Flush.Frequency = 5 * time.Millisecond
		config.Producer.Flush.MaxMessages = int(c.BatchBytes) / 100 // Sarama has no upper limit in bytes
		config.Producer.Retry.Max = 10
		if c.Idempotent != nil && *c.Idempotent {
			config.Producer.Idempotent, config.Net.MaxOpenRequests = true, 1
		}
	})
	if err != nil {
		return err
	}
	defer client.Close()
	producer, err := sarama.NewSyncProducerFromClient(client)
	if err != nil {
		return err
	}
	defer producer.Close()
	if err := saramaSend(producer, messages); err != nil {
		return err
	}
	for i, m := range messages {
		notes[i].Offset, notes[i].AnsweredTimestamp = m.Offset, m.Timestamp.UnixMilli()
	}
	return save(c.Out, notes)
}

func saramaRecords(ctx context.Context, c *command, deliver func(line)) error {
	client, err := saramaClient(c, func(config *sarama.Config) {
		config.Consumer.Fetch.Default = c.FetchBytes
		if c.Committed {
			config.Consumer.IsolationLevel = sarama.ReadCommitted
		}
	})
	if err != nil {
		return err
	}
	defer client.Close()
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return err
	}
	return inParallel(ctx, c.Starts, func(ctx context.Context, s start) error {
		partition, err := consumer.ConsumePartition(s.Topic, s.Partition, s.Offset)
		if err != nil {
			return err
		}
		defer partition.Close()
		for {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case err := <-partition.Errors():
				// Sarama reports each lost connection and each missing leader, and then goes on.
				if !c.Failover || err == nil || errors.Is(err, sarama.ErrOffsetOutOfRange) {
					return err
				}
			case m := <-partition.Messages():
				headers := [][]*string{}
				for _, header := range m.Headers {
					name := string(header.Key)
					headers = append(headers, []*string{&name, tohex(header.Value)})
				}
				deliver(line{Topic: m.Topic, Partition: m.Partition, Offset: m.Offset,
					Timestamp: m.Timestamp.UnixMilli(), Key: tohex(m.Key), Value: tohex(m.Value), Headers: headers})
			}
		}
	})
}
