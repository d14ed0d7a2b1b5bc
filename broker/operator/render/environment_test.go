package render

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

// Strimzi #7217.
func TestMachineAddressMayBeIPv6(t *testing.T) {
	c := &v1alpha1.FluxmqCluster{}
	c.Spec.External = v1alpha1.External{Enabled: true, Type: corev1.ServiceTypeNodePort}
	address := strings.ReplaceAll(New(c, "id").externalAddress(), reference(hostIPVariable), "fd00::5")
	if !strings.HasPrefix(address, "[fd00::5]:") {
		t.Errorf("a node would refuse %s", address)
	}
}
