package kafka

import (
	"context"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// valuesOfFive is a broker that has the value 5 for each key, from that source.
type valuesOfFive kmsg.ConfigSource

func (source valuesOfFive) Request(_ context.Context, request kmsg.Request) (kmsg.Response, error) {
	var resource kmsg.DescribeConfigsResponseResource
	for _, key := range request.(*kmsg.DescribeConfigsRequest).Resources[0].ConfigNames {
		resource.Configs = append(resource.Configs,
			kmsg.DescribeConfigsResponseResourceConfig{Name: key, Value: new("5"), Source: kmsg.ConfigSource(source)})
	}
	return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{resource}}, nil
}

// Strimzi #7391 and #12690.
func TestOwnValueOfABrokerHidesTheSpec(t *testing.T) {
	overrides := Overrides(map[string]string{"log.retention.hours": "5", "log.retention.bytes": "5"}, nil)
	for source, want := range map[kmsg.ConfigSource][]string{
		kmsg.ConfigSourceDynamicBrokerConfig:        {"log.retention.ms"},
		kmsg.ConfigSourceDynamicDefaultBrokerConfig: nil,
		kmsg.ConfigSourceStaticBrokerConfig:         nil,
	} {
		if got, err := HiddenKeys(t.Context(), valuesOfFive(source), 0, overrides); err != nil || !slices.Equal(got, want) {
			t.Errorf("%v: got %v and %v", source, got, err)
		}
	}
}
