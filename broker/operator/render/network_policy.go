package render

import (
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

type peers = []networkingv1.NetworkPolicyPeer

// NetworkPolicy is for spec.networkPolicy. If the operator's namespace is unknown, a pod with the operator's label is
// admitted from any.
//
// It also has the ports of listeners that are turned off, because a pod keeps those until it restarts.
func (r *Renderer) NetworkPolicy(operatorNamespace string) *networkingv1.NetworkPolicy {
	operator := networkingv1.NetworkPolicyPeer{
		PodSelector:       matching(map[string]string{"app.kubernetes.io/name": "fluxmq-operator"}),
		NamespaceSelector: matching(nil),
	}
	if operatorNamespace != "" {
		operator.NamespaceSelector = matching(map[string]string{corev1.LabelMetadataName: operatorNamespace})
	}
	given := r.spec.NetworkPolicy.DeepCopy()
	return &networkingv1.NetworkPolicy{
		TypeMeta: metav1.TypeMeta{APIVersion: "networking.k8s.io/v1", Kind: "NetworkPolicy"},
		// A team's own policy is likely to have the cluster's name.
		ObjectMeta: r.owned(r.names.HeadlessService()),
		Spec: networkingv1.NetworkPolicySpec{
			PodSelector: *matching(r.names.NodeSelector()),
			PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress},
			Ingress: []networkingv1.NetworkPolicyIngressRule{
				admit(peers{{PodSelector: matching(r.names.NodeSelector())}}, PortController),
				admit(peers{{PodSelector: matching(r.names.Selector())}, operator}, PortReserved, PortInternal, PortHTTP),
				admit(orOwnNamespace(given.Clients), PortInternal, PortRegistry),
				admit(orOwnNamespace(given.Monitoring), PortHTTP),
				// A load balancer may replace the client's address, so external.sourceRanges is left to it.
				admit(nil, PortExternal),
			},
		},
	}
}

func matching(labels map[string]string) *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchLabels: labels}
}

// A rule without peers would admit everything.
func orOwnNamespace(from peers) peers {
	if len(from) == 0 {
		return peers{{PodSelector: matching(nil)}}
	}
	return from
}

func admit(from peers, ports ...int32) networkingv1.NetworkPolicyIngressRule {
	rule := networkingv1.NetworkPolicyIngressRule{From: from}
	for _, port := range ports {
		rule.Ports = append(rule.Ports,
			networkingv1.NetworkPolicyPort{Protocol: new(corev1.ProtocolTCP), Port: new(intstr.FromInt32(port))})
	}
	return rule
}
