// Package v1alpha1 has the operator's resources.
//
// The API server applies the defaults and enforces the rules that the markers state, so there is no webhook. The
// comments of the fields become the text of `kubectl explain` and of the manual. After a change, run
// `./dev operator generate`.
//
// +kubebuilder:object:generate=true
// +groupName=fluxmq.io
package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// GroupVersion is the apiVersion of the resources.
var GroupVersion = schema.GroupVersion{Group: "fluxmq.io", Version: "v1alpha1"}

// Every object that the operator creates, and every pod and claim of a cluster, has these labels. The operator's
// caches hold no other built-in objects.
const (
	ManagedByLabel = "app.kubernetes.io/managed-by"
	ManagedBy      = "fluxmq-operator"
	// ClusterLabel holds the name of the FluxmqCluster.
	ClusterLabel = "fluxmq.io/cluster"
)

// The types of conditions. Only a cluster has the first three. Deployment tools read the others.
const (
	ConditionAvailable   = "Available"
	ConditionProgressing = "Progressing"
	ConditionBlocked     = "Blocked"
	ConditionReady       = "Ready"
	ConditionReconciling = "Reconciling"
	ConditionStalled     = "Stalled"
)

// AddToScheme registers the resources.
func AddToScheme(scheme *runtime.Scheme) error {
	scheme.AddKnownTypes(GroupVersion,
		&FluxmqCluster{}, &FluxmqClusterList{}, &FluxmqTopic{}, &FluxmqTopicList{}, &FluxmqUser{}, &FluxmqUserList{})
	metav1.AddToGroupVersion(scheme, GroupVersion)
	return nil
}
