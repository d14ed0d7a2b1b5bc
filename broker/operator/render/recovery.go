package render

import (
	"crypto/rand"

	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/api/v1alpha1"
)

// The volumes hold the hashes of the lost passwords, and only a super user can replace those. So the brokers first
// start with a PLAIN login for the operator, and a roll removes it afterwards. That works with every image.
const (
	// KeyRecoveryPassword is the password of that login. It stays in the Secret, for the pods that still name it.
	KeyRecoveryPassword = "recovery-password"

	keyRecovering = "recovering"
)

// adoptVolumes makes new credentials those of a cluster that has formed already (O6).
func adoptVolumes(c *v1alpha1.FluxmqCluster, data map[string]string) {
	data[KeyClusterID], data[keyFormatFlag] = c.Spec.ExistingClusterID, joinFlag
	if c.Spec.SASL.On() {
		data[keyRecovering], data[KeyRecoveryPassword] = "true", rand.Text()
	}
}

// Passwords returns the password of each super user in the credentials.
func Passwords(secret *corev1.Secret) map[string]string {
	return map[string]string{
		AdminUser:    string(secret.Data[KeyAdminPassword]),
		NodeUser:     string(secret.Data[keyNodePassword]),
		OperatorUser: string(secret.Data[KeyOperatorPassword]),
	}
}

// MarkRecovered notes that the cluster has stored the Passwords.
func MarkRecovered(secret *corev1.Secret) { delete(secret.Data, keyRecovering) }

func (r *Renderer) hasRecoveryLogin(pool v1alpha1.Pool) bool { return r.Recovering && isBroker(pool) }

func (r *Renderer) recoveryProperties(pool v1alpha1.Pool) properties {
	if !r.hasRecoveryLogin(pool) {
		return nil
	}
	mechanisms := merged(r.defaultProperties(), r.spec.Config.Strings())[mechanismsKey]
	return properties{
		"listener.name.internal." + mechanismsKey: mechanisms + ",PLAIN",
		"listener.name.internal.plain.sasl.jaas.config": "org.apache.kafka.common.security.plain.PlainLoginModule " +
			"required user_" + OperatorUser + `="` + secretPlaceholder(KeyRecoveryPassword) + `";`,
	}
}
