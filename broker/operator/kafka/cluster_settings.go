package kafka

import (
	"cmp"
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A node's file decides the min ISR only while the cluster forms. After that, it is a dynamic config of the cluster.
const (
	MinISRKey     = "min.insync.replicas"
	DefaultMinISR = "2"
)

const (
	cordonKey    = "cordoned.log.dirs"
	healingKey   = "cluster.healing"
	healingLevel = 20
)

// SetClusterMinISR sets the min ISR of the topics that have none of their own, and reports whether it has changed.
// Without mayRaise, it only lowers the value.
func SetClusterMinISR(ctx context.Context, broker kmsg.Requestor, value string, mayRaise bool) (changed bool, err error) {
	current, err := clusterMinISR(ctx, broker)
	if err != nil || SameValue(current, value) || !mayRaise && !isLower(value, current) {
		return false, err
	}
	err = SetClusterKeys(ctx, broker, map[string]*string{MinISRKey: &value})
	return err == nil, err
}

// SetClusterKeys changes dynamic values of the whole cluster in one step. A nil value removes its key.
func SetClusterKeys(ctx context.Context, broker kmsg.Requestor, values map[string]*string) error {
	return alterBroker(ctx, broker, "", values, false)
}

// TakesClusterKey is false if the brokers' release or feature level refuses that dynamic value.
func TakesClusterKey(ctx context.Context, broker kmsg.Requestor, key, value string) (bool, error) {
	err := alterBroker(ctx, reader{broker}, "", map[string]*string{key: &value}, true)
	if IsRefusal(err) {
		return false, nil
	}
	return err == nil, err
}

// Uncordon lets a broker get new replicas.
func Uncordon(ctx context.Context, brokers Brokers, id int32) error {
	return alterBroker(ctx, reader{brokers.Broker(id)}, strconv.Itoa(int(id)), map[string]*string{cordonKey: nil}, false)
}

func alterBroker(ctx context.Context, broker kmsg.Requestor, name string, values map[string]*string, validateOnly bool) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: name}
	for key, value := range values {
		config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpSet, Value: value}
		if value == nil {
			config.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, config)
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources, request.ValidateOnly = append(request.Resources, resource), validateOnly
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return err
	}
	result, err := Only(response.Resources)
	return cmp.Or(err, ErrorOf(result.ErrorCode, result.ErrorMessage))
}

// ClusterKeys returns the dynamic values of the whole cluster.
func ClusterKeys(ctx context.Context, broker kmsg.Requestor) (map[string]string, error) {
	return describeBroker(ctx, reader{broker}, "", nil)
}

func heals(ctx context.Context, broker kmsg.Requestor, id, level int32) (bool, error) {
	if level < healingLevel {
		return false, nil
	}
	values, err := describeBroker(ctx, broker, strconv.Itoa(int(id)), []string{healingKey})
	return SameValue(values[healingKey], "on"), err
}

func describeBroker(ctx context.Context, broker kmsg.Requestor, name string, keys []string) (map[string]string, error) {
	resource, err := describeKeys(ctx, broker, name, keys)
	values := map[string]string{}
	for _, config := range resource.Configs {
		if config.Value != nil {
			values[config.Name] = *config.Value
		}
	}
	return values, err
}

func describeKeys(ctx context.Context, broker kmsg.Requestor, name string, keys []string) (kmsg.DescribeConfigsResponseResource, error) {
	request := kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: name, ConfigNames: keys},
	}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return kmsg.DescribeConfigsResponseResource{}, err
	}
	resource, err := Only(response.Resources)
	return resource, cmp.Or(err, ErrorOf(resource.ErrorCode, resource.ErrorMessage))
}

func isLower(a, b string) bool {
	x, errA := strconv.Atoi(canonical(a))
	y, errB := strconv.Atoi(canonical(b))
	return errA == nil && errB == nil && x < y
}

func clusterMinISR(ctx context.Context, broker kmsg.Requestor) (string, error) {
	response, err := minISRRequest(kmsg.ConfigResourceTypeBroker, "").RequestWith(ctx, reader{broker})
	if err != nil {
		return "", err
	}
	resource, err := Only(response.Resources)
	if err != nil {
		return "", err
	}
	return configuredMinISR(resource), ErrorOf(resource.ErrorCode, resource.ErrorMessage)
}

// UnknownKeys returns those of the keys that a broker has found in its file and does not know. It describes them
// without a type.
func UnknownKeys(ctx context.Context, brokers Brokers, id int32, keys []string) (unknown []string, err error) {
	resource, err := describeKeys(ctx, reader{brokers.Broker(id)}, strconv.Itoa(int(id)), keys)
	for _, config := range resource.Configs {
		if config.ConfigType == kmsg.ConfigTypeUnknown {
			unknown = append(unknown, config.Name)
		}
	}
	return unknown, err
}

// RaiseFeatureLevel raises fluxmq.version. The cluster refuses a level that one of its nodes does not support.
func RaiseFeatureLevel(ctx context.Context, broker kmsg.Requestor, level int16) error {
	const upgradeOnly = 1
	request := kmsg.NewPtrUpdateFeaturesRequest()
	request.TimeoutMillis = TimeoutMillis
	request.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{
		{Feature: versionFeature, MaxVersionLevel: level, UpgradeType: upgradeOnly},
	}
	response, err := request.RequestWith(ctx, broker)
	if err != nil {
		return err
	}
	for _, result := range response.Results {
		if err := ErrorOf(result.ErrorCode, result.ErrorMessage); err != nil {
			return err
		}
	}
	return ErrorOf(response.ErrorCode, response.ErrorMessage)
}
