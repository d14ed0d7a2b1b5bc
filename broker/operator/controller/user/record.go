package user

import (
	"encoding/json"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

const (
	// Invariant: a right is recorded on the Secret before it is granted, and until it is revoked. The Secret stays with
	// the volumes when a prune or a restore loses the status. A key of its data would reach the clients, and some tools
	// would restart them for each change.
	recordAnnotation = "fluxmq.io/granted"

	// All annotations of an object share 256 KiB.
	maxRecordBytes = 200 << 10
)

// record has the rights that the operator may have set.
type record struct {
	ACLs   []v1alpha1.ACLRule `json:"acls,omitempty"`
	Quotas []string           `json:"quotas,omitempty"`
}

func wantedBy(u *v1alpha1.FluxmqUser) record {
	return record{u.Spec.DeepCopy().ACLs, quotaKeys(u.Spec.Quotas)}
}

func managedBy(u *v1alpha1.FluxmqUser) record {
	status := u.Status.DeepCopy()
	return record{status.ManagedACLs, status.ManagedQuotas}
}

func (r record) with(other record) record {
	return record{union(r.ACLs, other.ACLs), union(r.Quotas, other.Quotas)}
}

// addTo makes the resource manage these rights too.
func (r record) addTo(u *v1alpha1.FluxmqUser) {
	all := managedBy(u).with(r)
	u.Status.ManagedACLs, u.Status.ManagedQuotas = all.ACLs, all.Quotas
}

// text reports false if the record is too large for a Secret.
func (r record) text() (string, bool) {
	text, err := json.Marshal(r)
	return string(text), err == nil && len(text) <= maxRecordBytes
}

// on returns a copy of the Secret with this record. If it does not fit, the earlier record stays.
func (r record) on(secret *corev1.Secret) *corev1.Secret {
	secret = secret.DeepCopy()
	if len(r.ACLs)+len(r.Quotas) == 0 {
		delete(secret.Annotations, recordAnnotation)
	} else if text, fits := r.text(); fits {
		metav1.SetMetaDataAnnotation(&secret.ObjectMeta, recordAnnotation, text)
	}
	return secret
}
