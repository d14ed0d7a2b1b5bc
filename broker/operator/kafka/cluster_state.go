package kafka

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"fluxmq.io/operator/plan"
)

const (
	versionFeature = "fluxmq.version"
	quorumTopic    = "__cluster_metadata"
	// readDeadline is short, so that there is time left to ask another broker.
	readDeadline = 5 * time.Second
)

// Brokers sends requests to chosen brokers. A *Client is one.
type Brokers interface {
	Broker(id int32) kmsg.Requestor
}

// Survey says which brokers describe the cluster.
type Survey struct {
	Source int32
	// Leaders are also asked about what they lead, because the source's view may be late (O2). If one does not
	// respond, its partitions and its quorum stay unconfirmed.
	Leaders []int32
}

// DescribeCluster returns the brokers, the quorum, the partitions and the feature level. It uses no cache.
func DescribeCluster(ctx context.Context, brokers Brokers, survey Survey) (*plan.Cluster, error) {
	source := reader{brokers.Broker(survey.Source)}
	leaders := map[int32]kmsg.Requestor{}
	for _, id := range survey.Leaders {
		if id != survey.Source {
			leaders[id] = reader{brokers.Broker(id)}
		}
	}
	cluster, err := describeBrokers(ctx, source)
	if err != nil {
		return nil, err
	}
	if err = describeFeatureLevel(ctx, source, cluster); err != nil {
		return nil, err
	}
	if cluster.Heals, err = heals(ctx, source, survey.Source, cluster.FeatureLevel); err != nil {
		return nil, err
	}
	if cluster.Quorum, err = describeQuorum(ctx, source, survey.Source); err != nil {
		return nil, err
	}
	if id := cluster.Quorum.Leader; leaders[id] != nil {
		if quorum, err := describeQuorum(ctx, leaders[id], id); err == nil {
			cluster.Quorum = quorum
		}
	}
	if cluster.Partitions, err = describePartitions(ctx, source, survey.Source, leaders); err != nil {
		return nil, err
	}
	return cluster, nil
}

// reader tries a request twice, because the first one after a broker's restart finds its connection closed.
type reader struct{ kmsg.Requestor }

func (r reader) Request(ctx context.Context, request kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, readDeadline)
	defer cancel()
	response, err := r.Requestor.Request(ctx, request)
	if err != nil && ctx.Err() == nil {
		return r.Requestor.Request(ctx, request)
	}
	return response, err
}

func describeBrokers(ctx context.Context, broker kmsg.Requestor) (*plan.Cluster, error) {
	request := kmsg.NewPtrDescribeClusterRequest()
	request.IncludeFencedBrokers = true
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	if err := ErrorOf(response.ErrorCode, response.ErrorMessage); err != nil {
		return nil, fmt.Errorf("DescribeCluster: %w", err)
	}
	if response.Version < 2 { // A fenced broker would look as if it had been decommissioned (O4).
		return nil, fmt.Errorf("DescribeCluster version %d does not list fenced brokers", response.Version)
	}
	cluster := &plan.Cluster{ID: response.ClusterID}
	for _, b := range response.Brokers {
		cluster.Brokers = append(cluster.Brokers, plan.Broker{ID: b.NodeID, Fenced: b.IsFenced, Cause: fencingCause(b)})
	}
	return cluster, nil
}

func describeFeatureLevel(ctx context.Context, broker kmsg.Requestor, cluster *plan.Cluster) error {
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = "fluxmq-operator", "1"
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return err
	}
	if err := ErrorOf(response.ErrorCode, nil); err != nil {
		return fmt.Errorf("ApiVersions: %w", err)
	}
	for _, feature := range response.FinalizedFeatures {
		if feature.Name == versionFeature {
			cluster.FeatureLevel = int32(feature.MaxVersionLevel)
		}
	}
	for _, feature := range response.SupportedFeatures {
		if feature.Name == versionFeature {
			cluster.MaxFeatureLevel = int32(feature.MaxVersion)
		}
	}
	return nil
}

// A broker does not forward DescribeQuorum. It repeats what the leader last sent to it.
func describeQuorum(ctx context.Context, broker kmsg.Requestor, id int32) (plan.Quorum, error) {
	request := kmsg.NewPtrDescribeQuorumRequest()
	request.Topics = []kmsg.DescribeQuorumRequestTopic{
		{Topic: quorumTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: 0}}},
	}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return plan.Quorum{}, err
	}
	state, err := quorumState(response)
	if err != nil {
		return plan.Quorum{}, fmt.Errorf("DescribeQuorum: %w", err)
	}
	leaderMillis := int64(-1)
	for _, voter := range state.CurrentVoters {
		if voter.ReplicaID == state.LeaderID {
			leaderMillis = voter.LastCaughtUpTimestamp
		}
	}
	quorum := plan.Quorum{Leader: state.LeaderID, FromLeader: state.LeaderID == id}
	for _, voter := range state.CurrentVoters {
		lag := time.Duration(-1)
		if leaderMillis >= 0 && voter.LastCaughtUpTimestamp >= 0 {
			lag = time.Duration(max(leaderMillis-voter.LastCaughtUpTimestamp, 0)) * time.Millisecond
		}
		quorum.Voters = append(quorum.Voters, plan.Voter{ID: voter.ReplicaID, Lag: lag})
	}
	return quorum, nil
}

func quorumState(response *kmsg.DescribeQuorumResponse) (state kmsg.DescribeQuorumResponseTopicPartition, err error) {
	if err := ErrorOf(response.ErrorCode, response.ErrorMessage); err != nil {
		return state, err
	}
	topic, err := Only(response.Topics)
	if err != nil {
		return state, err
	}
	if state, err = Only(topic.Partitions); err != nil {
		return state, err
	}
	return state, ErrorOf(state.ErrorCode, state.ErrorMessage)
}
