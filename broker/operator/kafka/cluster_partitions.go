package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"fluxmq.io/operator/plan"
)

const (
	// Each response lists all partitions, so this bounds the memory for a large cluster.
	leadersAtOnce = 4
	minISRsAtOnce = 1000
)

type partitionID struct {
	topic string
	index int32
}

type partitionReport struct {
	plan.Partition
	leaderEpoch int32
}

// partitionReports holds the best report of each partition.
type partitionReports map[partitionID]partitionReport

func describePartitions(ctx context.Context, source kmsg.Requestor, sourceID int32,
	leaders map[int32]kmsg.Requestor) ([]plan.Partition, error) {
	response, err := allMetadata(ctx, source)
	if err != nil {
		return nil, err
	}
	reports := partitionReports{}
	reports.add(sourceID, response)
	reports.confirm(ctx, leaders)
	minISRs, err := describeMinISRs(ctx, source, reports.topics())
	if err != nil {
		return nil, err
	}
	factors, err := reassignedFactors(ctx, source)
	if err != nil {
		return nil, err
	}
	partitions := make([]plan.Partition, 0, len(reports))
	for id, report := range reports {
		factor, moving := factors[id]
		if !moving {
			factor = len(report.Replicas)
		}
		report.MinISR = min(minISRs[id.topic], int32(factor))
		partitions = append(partitions, report.Partition)
	}
	return partitions, nil
}

// A topic with an error has no partitions in the response, which would make its nodes look empty (O4).
func allMetadata(ctx context.Context, broker kmsg.Requestor) (*kmsg.MetadataResponse, error) {
	response, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	if err := ErrorOf(response.ErrorCode, nil); err != nil {
		return nil, fmt.Errorf("the topics cannot be listed: %w", err)
	}
	for _, topic := range response.Topics {
		if topic.Topic == nil {
			return nil, fmt.Errorf("topic %x has no name", topic.TopicID)
		}
		if err := ErrorOf(topic.ErrorCode, nil); err != nil {
			return nil, fmt.Errorf("topic %s: %w", *topic.Topic, err)
		}
	}
	return response, nil
}

// add prefers the higher leader epoch, and then the leader's own report. So a deposed leader confirms nothing.
func (r partitionReports) add(from int32, response *kmsg.MetadataResponse) {
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			id := partitionID{*topic.Topic, p.Partition}
			old, known := r[id]
			if !known || p.LeaderEpoch > old.leaderEpoch || p.LeaderEpoch == old.leaderEpoch && p.Leader == from {
				r[id] = partitionReport{plan.Partition{Topic: id.topic, Index: id.index, Leader: p.Leader,
					Replicas: p.Replicas, ISR: p.ISR, FromLeader: p.Leader == from}, p.LeaderEpoch}
			}
		}
	}
}

func (r partitionReports) confirm(ctx context.Context, leaders map[int32]kmsg.Requestor) {
	var (
		requests sync.WaitGroup
		lock     sync.Mutex
		slots    = make(chan struct{}, leadersAtOnce)
	)
	for id, leader := range leaders {
		slots <- struct{}{}
		requests.Go(func() {
			defer func() { <-slots }()
			if response, err := allMetadata(ctx, leader); err == nil {
				lock.Lock()
				defer lock.Unlock()
				r.add(id, response)
			}
		})
	}
	requests.Wait()
}

func (r partitionReports) topics() []string {
	topics := map[string]bool{}
	for id := range r {
		topics[id.topic] = true
	}
	return slices.Collect(maps.Keys(topics))
}

// describeMinISRs leaves out a topic that the broker cannot describe, such as one that has just been deleted.
func describeMinISRs(ctx context.Context, broker kmsg.Requestor, topics []string) (map[string]int32, error) {
	values := map[string]int32{}
	for batch := range slices.Chunk(topics, minISRsAtOnce) {
		response, err := minISRRequest(kmsg.ConfigResourceTypeTopic, batch...).RequestWith(ctx, broker)
		if err != nil {
			return nil, err
		}
		for _, resource := range response.Resources {
			if value, err := strconv.ParseInt(configuredMinISR(resource), 10, 32); err == nil {
				values[resource.ResourceName] = int32(value)
			}
		}
	}
	return values, nil
}

func minISRRequest(kind kmsg.ConfigResourceType, names ...string) *kmsg.DescribeConfigsRequest {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.IncludeSynonyms = true
	for _, name := range names {
		request.Resources = append(request.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kind, ResourceName: name, ConfigNames: []string{MinISRKey}})
	}
	return request
}

// The broker lowers an inherited value to suit the topic's smallest partition. The first synonym is not lowered.
func configuredMinISR(resource kmsg.DescribeConfigsResponseResource) string {
	for _, config := range resource.Configs {
		value := config.Value
		if len(config.ConfigSynonyms) > 0 {
			value = config.ConfigSynonyms[0].Value
		}
		if config.Name == MinISRKey && value != nil {
			return *value
		}
	}
	return ""
}

// reassignedFactors returns the replication factor that limits the min ISR of each partition that is being moved. The
// rule is that of partition_factor() in raft-meta/fsm/partition_change.c.
func reassignedFactors(ctx context.Context, broker kmsg.Requestor) (map[partitionID]int, error) {
	response, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	if err := ErrorOf(response.ErrorCode, response.ErrorMessage); err != nil {
		return nil, fmt.Errorf("ListPartitionReassignments: %w", err)
	}
	factors := map[partitionID]int{}
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			moved := max(len(p.AddingReplicas), len(p.RemovingReplicas))
			factors[partitionID{topic.Topic, p.Partition}] = max(len(p.Replicas)-moved, 1)
		}
	}
	return factors, nil
}
