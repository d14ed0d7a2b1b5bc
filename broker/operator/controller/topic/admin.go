package topic

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/kafka"
)

// If a Metadata request has this tag, each read-only mirror of the response has it too. It is OWN_TAG_MIRROR_OF in
// protocol/wire/own_tags.h.
const tagMirrorOf = 28030

// Kafka's tools print a topic id in this form.
var idEncoding = base64.RawURLEncoding

var errBrokerBehind = errors.New("the topic exists, but the broker that was asked does not know it yet")

type brokerAdmin struct {
	client *kafka.Client
	broker kmsg.Requestor
	topic  *v1alpha1.FluxmqTopic
}

func (a brokerAdmin) observe(ctx context.Context) (*observed, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: new(a.topic.KafkaName())}}
	request.AllowAutoTopicCreation = false
	request.UnknownTags.Set(tagMirrorOf, nil)
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return nil, err
	}
	t, err := kafka.Only(response.Topics)
	if t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
		return nil, a.confirmAbsence(ctx)
	}
	if err := cmp.Or(err, kafka.ErrorOf(t.ErrorCode, nil)); err != nil {
		return nil, err
	}
	seen := &observed{id: idEncoding.EncodeToString(t.TopicID[:]), isInternal: t.IsInternal}
	t.UnknownTags.Each(func(tag uint32, _ []byte) { seen.isMirror = seen.isMirror || tag == tagMirrorOf })
	if seen.factors, err = a.factors(ctx, t.Partitions); err != nil {
		return nil, err
	}
	if seen.config, err = a.config(ctx); err != nil {
		return nil, err
	}
	c := configChange(a.topic, seen)
	if c.altersConfig() {
		seen.risks, err = kafka.AskRisks(ctx, a.broker)
	}
	if err == nil && !a.topic.HasAdopted() && admit(a.topic, seen) == nil &&
		len(lacksConsent(c, seen, a.topic.Spec.AllowDataLoss)) > 0 {
		seen.isUnused, err = a.isUnused(ctx, t.Partitions)
	}
	return seen, err
}

// isUnused reports whether the leader of each partition has the high watermark 0.
func (a brokerAdmin) isUnused(ctx context.Context, partitions []kmsg.MetadataResponseTopicPartition) (bool, error) {
	const latest = -1
	byLeader := map[int32][]kmsg.ListOffsetsRequestTopicPartition{}
	for _, p := range partitions {
		if p.Leader < 0 || len(p.ISR) < len(p.Replicas) { // Below the min ISR, records do not move the high watermark.
			return false, nil
		}
		byLeader[p.Leader] = append(byLeader[p.Leader],
			kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: p.LeaderEpoch, Timestamp: latest})
	}
	unused := 0
	for leader, led := range byLeader {
		request := kmsg.NewPtrListOffsetsRequest()
		request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: a.topic.KafkaName(), Partitions: led}}
		response, err := request.RequestWith(ctx, a.client.Broker(leader))
		if err != nil {
			return false, err
		}
		result, err := kafka.Only(response.Topics)
		if err != nil {
			return false, err
		}
		for _, p := range result.Partitions {
			if p.ErrorCode != 0 || p.Offset != 0 {
				return false, kafka.ErrorOf(p.ErrorCode, nil)
			}
			unused++
		}
	}
	return unused == len(partitions), nil
}

// A broker answers Metadata from its own image, which may lag. The quorum's leader validates a change, so only that
// proves that an adopted topic is gone.
func (a brokerAdmin) confirmAbsence(ctx context.Context) error {
	if !a.topic.HasAdopted() {
		return nil
	}
	err := a.grow(ctx, 1, true)
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return nil
	case err == nil || kafka.IsRefusal(err):
		return errBrokerBehind
	}
	return err
}

// A partition that moves has its old and its new replicas. It counts with those that it will keep.
func (a brokerAdmin) factors(ctx context.Context, partitions []kmsg.MetadataResponseTopicPartition) ([]int32, error) {
	factors := map[int32]int32{}
	var changed []int32
	for _, p := range partitions {
		factors[p.Partition] = int32(len(p.Replicas))
		if factors[p.Partition] != a.topic.Status.ReplicationFactor {
			changed = append(changed, p.Partition)
		}
	}
	if len(changed) > 0 {
		request := kmsg.NewPtrListPartitionReassignmentsRequest()
		request.TimeoutMillis = kafka.TimeoutMillis
		request.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: a.topic.KafkaName(), Partitions: changed}}
		response, err := request.RequestWith(ctx, a.broker)
		if err != nil {
			return nil, err
		}
		if err := kafka.ErrorOf(response.ErrorCode, response.ErrorMessage); err != nil {
			return nil, err
		}
		for _, t := range response.Topics {
			for _, p := range t.Partitions {
				// If the move raises the factor, the added replicas do not count before they are in sync.
				factors[p.Partition] = int32(len(p.Replicas) - max(len(p.RemovingReplicas), len(p.AddingReplicas)))
			}
		}
	}
	ordered := make([]int32, len(partitions))
	for partition := range ordered {
		ordered[partition] = factors[int32(partition)]
	}
	return ordered, nil
}

func (a brokerAdmin) config(ctx context.Context) (map[string]setting, error) {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: a.topic.KafkaName()},
	}
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return nil, err
	}
	result, err := kafka.Only(response.Resources)
	config := make(map[string]setting, len(result.Configs))
	for _, c := range result.Configs {
		if c.Value != nil {
			config[c.Name] = setting{*c.Value, c.Source == kmsg.ConfigSourceDynamicTopicConfig}
		}
	}
	return config, cmp.Or(err, kafka.ErrorOf(result.ErrorCode, result.ErrorMessage))
}

func (a brokerAdmin) create(ctx context.Context, validateOnly bool) (*observed, error) {
	spec := a.topic.Spec
	t := kmsg.CreateTopicsRequestTopic{
		Topic:             a.topic.KafkaName(),
		NumPartitions:     cmp.Or(spec.Partitions, -1),
		ReplicationFactor: int16(cmp.Or(spec.ReplicationFactor, -1)),
	}
	for _, key := range wantedKeys(a.topic) { // With a fixed order, a refusal always names the same key.
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: new(string(spec.Config[key]))})
	}
	request := &kmsg.CreateTopicsRequest{TimeoutMillis: kafka.TimeoutMillis, ValidateOnly: validateOnly}
	request.Topics = []kmsg.CreateTopicsRequestTopic{t}
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return nil, err
	}
	result, err := kafka.Only(response.Topics)
	if result.ErrorCode == kerr.TopicAlreadyExists.Code {
		return nil, errBrokerBehind
	}
	if err := cmp.Or(err, kafka.ErrorOf(result.ErrorCode, result.ErrorMessage)); err != nil {
		return nil, fmt.Errorf("cannot create the topic: %w", err)
	}
	return &observed{
		id:      idEncoding.EncodeToString(result.TopicID[:]),
		factors: slices.Repeat([]int32{int32(result.ReplicationFactor)}, int(max(result.NumPartitions, 0))),
	}, nil
}

func (a brokerAdmin) alter(ctx context.Context, c change, validateOnly bool) error {
	if c.altersConfig() {
		if err := a.configure(ctx, c, validateOnly); err != nil {
			return fmt.Errorf("cannot apply spec.config: %w", err)
		}
	}
	if c.partitions != 0 {
		if err := a.grow(ctx, c.partitions, validateOnly); err != nil {
			return fmt.Errorf("cannot apply spec.partitions: %w", err)
		}
	}
	return nil
}

func (a brokerAdmin) configure(ctx context.Context, c change, validateOnly bool) error {
	type entry = kmsg.IncrementalAlterConfigsRequestResourceConfig
	var entries []entry
	for _, key := range slices.Sorted(maps.Keys(c.set)) {
		entries = append(entries, entry{Name: key, Op: kmsg.IncrementalAlterConfigOpSet, Value: new(c.set[key])})
	}
	for _, key := range c.remove {
		entries = append(entries, entry{Name: key, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	request := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: validateOnly}
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: a.topic.KafkaName(), Configs: entries},
	}
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return err
	}
	result, err := kafka.Only(response.Resources)
	return cmp.Or(err, kafka.ErrorOf(result.ErrorCode, result.ErrorMessage))
}

func (a brokerAdmin) grow(ctx context.Context, count int32, validateOnly bool) error {
	request := &kmsg.CreatePartitionsRequest{TimeoutMillis: kafka.TimeoutMillis, ValidateOnly: validateOnly}
	request.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: a.topic.KafkaName(), Count: count}}
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return err
	}
	result, err := kafka.Only(response.Topics)
	return cmp.Or(err, kafka.ErrorOf(result.ErrorCode, result.ErrorMessage))
}

// O7: the request has no name, so it cannot reach a topic that has just taken this one's place.
func (a brokerAdmin) delete(ctx context.Context, id string) error {
	raw, err := idEncoding.DecodeString(id)
	if err != nil || len(raw) != 16 {
		return fmt.Errorf("status.topicId is %q, which is not a topic id", id)
	}
	request := &kmsg.DeleteTopicsRequest{TimeoutMillis: kafka.TimeoutMillis}
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: [16]byte(raw)}}
	response, err := request.RequestWith(ctx, a.broker)
	if err != nil {
		return err
	}
	result, err := kafka.Only(response.Topics)
	err = cmp.Or(err, kafka.ErrorOf(result.ErrorCode, result.ErrorMessage))
	if err != nil && !errors.Is(err, kerr.UnknownTopicID) {
		return fmt.Errorf("cannot delete the topic (to keep it, set spec.deletionPolicy to Retain): %w", err)
	}
	return nil
}
