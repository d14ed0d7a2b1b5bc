// The commands for franz-go. Its groups are in member.go, and its transactions in transactions.go.
package main

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func newFranz(bootstrap string) (library, error) {
	client, err := newClient(kgo.SeedBrokers(bootstrap), kgo.RetryTimeout(timeout))
	return func(ctx context.Context, c *command) (answer, error) {
		return run(ctx, kadm.NewClient(client), c)
	}, err
}

func run(ctx context.Context, admin *kadm.Client, c *command) (answer, error) {
	switch c.Do {
	case "version":
		return answer{"version": version("github.com/twmb/franz-go")}, nil
	case "create":
		config := map[string]*string{}
		for name, value := range c.Config {
			config[name] = kadm.StringPtr(value)
		}
		_, err := admin.CreateTopic(ctx, c.Partitions, 1, config, c.Topic)
		return nil, err
	case "describe":
		return describe(ctx, admin, c)
	case "config":
		return config(ctx, admin, c)
	case "alter":
		var changes []kadm.AlterConfig
		for name, value := range c.Config {
			changes = append(changes, kadm.AlterConfig{Name: name, Value: kadm.StringPtr(value)})
		}
		answers, err := admin.AlterTopicConfigs(ctx, changes, c.Topic)
		if err == nil {
			err = answers[0].Err
		}
		return nil, err
	case "grow":
		answers, err := admin.UpdatePartitions(ctx, int(c.Partitions), c.Topic)
		if err == nil {
			err = answers.Error()
		}
		return nil, err
	case "offsets":
		found, err := offsets(ctx, admin, c)
		return answer{"offsets": found}, err
	case "share_open", "share_poll", "share_acknowledge", "share_close":
		return runShare(ctx, c)
	case "txn_open":
		return nil, txnOpen(ctx, c)
	case "txn_send":
		return nil, txnSend(ctx, c)
	case "txn_end":
		return nil, producers[c.Name].EndTransaction(ctx, kgo.TransactionEndTry(c.Commit))
	case "txn_close":
		producers[c.Name].Close()
		return nil, nil
	case "txn_read":
		return txnRead(ctx, c)
	case "txn_transform":
		return nil, txnTransform(ctx, c)
	case "delete_records":
		before := kadm.Offsets{}
		for p, offset := range c.Before {
			before.AddOffset(c.Topic, int32(p), offset, -1)
		}
		answers, err := admin.DeleteRecords(ctx, before)
		if err == nil {
			err = answers.Error()
		}
		return nil, err
	case "delete":
		_, err := admin.DeleteTopic(ctx, c.Topic)
		return nil, err
	case "produce":
		return nil, produce(ctx, c)
	case "read":
		return nil, read(ctx, c)
	case "follow":
		return nil, follow(c, franzRecords)
	case "join":
		return nil, join(c)
	case "committed":
		return committed(ctx, admin, c)
	}
	return nil, errors.New("unknown command")
}

func describe(ctx context.Context, admin *kadm.Client, c *command) (answer, error) {
	topics, err := admin.ListTopics(ctx, c.Topic)
	if err != nil {
		return nil, err
	}
	led := 0
	for _, p := range topics[c.Topic].Partitions {
		if p.Leader >= 0 {
			led++
		}
	}
	return answer{"partitions": led}, topics[c.Topic].Err
}

func config(ctx context.Context, admin *kadm.Client, c *command) (answer, error) {
	found, err := admin.DescribeTopicConfigs(ctx, c.Topic)
	if err != nil {
		return nil, err
	}
	resource, err := found.On(c.Topic, nil)
	if err == nil {
		err = resource.Err
	}
	values := map[string]string{}
	for _, entry := range resource.Configs {
		for _, name := range c.Names {
			if entry.Key == name {
				values[name] = entry.MaybeValue()
			}
		}
	}
	return answer{"config": values}, err
}

func offsets(ctx context.Context, admin *kadm.Client, c *command) ([]int64, error) {
	switch at := c.At.(type) {
	case float64:
		// kadm turns "nothing is as new" into the end of the partition.
		found, err := listed(admin.ListOffsetsAfterMilli(ctx, int64(at), c.Topic))(c)
		ends, endsErr := listed(admin.ListEndOffsets(ctx, c.Topic))(c)
		for p := range found {
			if found[p] == ends[p] {
				found[p] = -1
			}
		}
		return found, errors.Join(err, endsErr)
	case string:
		if at == "earliest" {
			return listed(admin.ListStartOffsets(ctx, c.Topic))(c)
		}
	}
	return listed(admin.ListEndOffsets(ctx, c.Topic))(c)
}

// The offsets of all partitions in order.
func listed(found kadm.ListedOffsets, err error) func(*command) ([]int64, error) {
	return func(c *command) ([]int64, error) {
		if err == nil {
			err = found.Error()
		}
		list := make([]int64, c.Partitions)
		for p := range list {
			offset, _ := found.Lookup(c.Topic, int32(p))
			list[p] = offset.Offset
		}
		return list, err
	}
}

func produce(ctx context.Context, c *command) error {
	codecs := map[string]kgo.CompressionCodec{
		"": kgo.NoCompression(), "none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}
	options := []kgo.Opt{
		kgo.SeedBrokers(c.Bootstrap), kgo.ProducerBatchCompression(codecs[c.Compression]),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(5 * time.Millisecond),
		// After a broken connection, it would otherwise wait 5 s for new metadata.
		kgo.MetadataMinAge(50 * time.Millisecond),
	}
	// An idempotent producer has up to 5 requests in flight and takes no other number.
	if c.Idempotent != nil && !*c.Idempotent {
		options = append(options, kgo.DisableIdempotentWrite(),
			kgo.MaxProduceRequestsInflightPerBroker(max(c.InFlight, 1)))
	}
	if c.BatchBytes > 0 {
		options = append(options, kgo.ProducerBatchMaxBytes(c.BatchBytes))
	}
	client, err := newClient(options...)
	if err != nil {
		return err
	}
	defer client.Close()

	notes, err := load(c.Plan)
	if err != nil {
		return err
	}
	results := make([]error, len(notes))
	for i := range notes {
		note, result := &notes[i], &results[i] // before Go 1.22 the loop has only one i
		record, err := recordOf(c.Topic, note)
		if err != nil {
			return err
		}
		client.Produce(ctx, record, func(r *kgo.Record, err error) {
			*result = err
			note.Offset = r.Offset
			note.AnsweredTimestamp = r.Timestamp.UnixMilli()
		})
	}
	if err := client.Flush(ctx); err != nil {
		return err
	}
	for _, err := range results {
		if err != nil {
			return err
		}
	}
	return save(c.Out, notes)
}

func recordOf(topic string, note *line) (*kgo.Record, error) {
	record := &kgo.Record{Topic: topic, Partition: note.Partition, Timestamp: time.UnixMilli(note.Timestamp)}
	var err error
	record.Key, record.Value, err = note.decode(func(name string, value []byte) {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: value})
	})
	return record, err
}

func read(ctx context.Context, c *command) error {
	client, err := newClient(kgo.SeedBrokers(c.Bootstrap))
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	ends, err := listed(admin.ListEndOffsets(ctx, c.Topic))(c)
	if err != nil {
		return err
	}
	starts := c.Offsets
	if c.Time != nil {
		starts, err = listed(admin.ListOffsetsAfterMilli(ctx, *c.Time, c.Topic))(c)
	} else if starts == nil {
		starts, err = listed(admin.ListStartOffsets(ctx, c.Topic))(c)
	}
	if err != nil {
		return err
	}
	lines, err := readTo(ctx, client, c.Topic, starts, ends)
	return errors.Join(err, save(c.Out, lines))
}

// Reads until each partition that starts below its end has reached it.
func readTo(ctx context.Context, client *kgo.Client, topic string, starts, ends []int64) ([]line, error) {
	ctx, cancel := context.WithTimeout(ctx, readMax)
	defer cancel()
	missing := map[int32]kgo.Offset{}
	for p := range starts {
		if starts[p] < ends[p] {
			missing[int32(p)] = kgo.NewOffset().At(starts[p])
		}
	}
	client.AddConsumePartitions(map[string]map[int32]kgo.Offset{topic: missing})
	var lines []line
	for len(missing) > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return lines, err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			lines = append(lines, lineOf(r))
			if r.Offset+1 == ends[r.Partition] {
				delete(missing, r.Partition)
			}
		})
	}
	return lines, nil
}

func lineOf(r *kgo.Record) line {
	kind := "create"
	if r.Attrs.TimestampType() == 1 {
		kind = "append"
	}
	headers := [][]*string{}
	for i := range r.Headers {
		headers = append(headers, []*string{&r.Headers[i].Key, tohex(r.Headers[i].Value)})
	}
	return line{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp.UnixMilli(),
		TimestampType: kind, Key: tohex(r.Key), Value: tohex(r.Value), Headers: headers}
}

func franzRecords(ctx context.Context, c *command, deliver func(line)) error {
	starts := map[string]map[int32]kgo.Offset{}
	for _, s := range c.Starts {
		if starts[s.Topic] == nil {
			starts[s.Topic] = map[int32]kgo.Offset{}
		}
		starts[s.Topic][s.Partition] = kgo.NewOffset().At(s.Offset)
	}
	options := []kgo.Opt{kgo.SeedBrokers(c.Bootstrap), kgo.ConsumePartitions(starts),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.FetchMaxPartitionBytes(c.FetchBytes),
		kgo.FetchMaxWait(fetchWait)}
	if c.Committed {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	client, err := newClient(options...)
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) { deliver(lineOf(r)) })
	}
}
