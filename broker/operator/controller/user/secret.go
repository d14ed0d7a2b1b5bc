package user

import (
	"fmt"
	"regexp"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/controller/entity"
	"fluxmq.io/operator/render"
)

const (
	secretSuffix = "-user"
	passwordKey  = "password"

	// The annotation marks the Secrets that the operator may write. An owner reference would delete the password
	// although the user stays on kept volumes (O5), and would not survive a restore of the namespace.
	ownerAnnotation = "fluxmq.io/user"

	// librdkafka's files have no escapes, so they cannot hold a certificate.
	mountPath = "/etc/fluxmq/user"
)

// Printable ASCII without spaces, double quotes and backslashes means the same in properties, in JAAS and after SASLprep.
var validPassword = regexp.MustCompile(`^[!#-\[\]-~]{1,512}$`)

// endpoint says how a client reaches the cluster.
type endpoint struct {
	bootstrap string
	authority string // empty without TLS
}

func secretName(u *v1alpha1.FluxmqUser) string { return u.Name + secretSuffix }
func owner(u *v1alpha1.FluxmqUser) string      { return u.Spec.Cluster + "/" + u.KafkaName() }

func owns(u *v1alpha1.FluxmqUser, secret *corev1.Secret) bool {
	return secret != nil && secret.Annotations[ownerAnnotation] == owner(u)
}

// wantedSecret returns the user's Secret. It keeps the password of `existing`, which may be nil, and all that others
// have added to it.
func wantedSecret(u *v1alpha1.FluxmqUser, existing *corev1.Secret, to endpoint, newPassword string) (*corev1.Secret, error) {
	secret := existing.DeepCopy()
	if secret == nil {
		secret = &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: u.Namespace, Name: secretName(u)}}
	} else if !owns(u, secret) {
		return nil, entity.Problemf(reasonForeign, "The Secret %s lacks the annotation %s=%s, so the operator does not "+
			"write to it. Give this resource another name, or add the annotation.", secret.Name, ownerAnnotation, owner(u))
	}
	password := newPassword
	if given, ok := secret.Data[passwordKey]; ok {
		password = string(given)
	}
	if !validPassword.MatchString(password) {
		return nil, entity.Problemf(reasonPassword, "The password in the Secret %s must have 1 to 512 printable ASCII "+
			"characters, without spaces, line ends, double quotes or backslashes.", secret.Name)
	}
	dropSuccessor(u, secret)
	metav1.SetMetaDataAnnotation(&secret.ObjectMeta, ownerAnnotation, owner(u))
	metav1.SetMetaDataLabel(&secret.ObjectMeta, v1alpha1.ManagedByLabel, v1alpha1.ManagedBy)
	metav1.SetMetaDataLabel(&secret.ObjectMeta, v1alpha1.ClusterLabel, u.Spec.Cluster)
	if secret.Data == nil {
		secret.Data = map[string][]byte{}
	}
	for key, value := range clientFiles(u.KafkaName(), password, to) {
		secret.Data[key] = []byte(value)
	}
	return secret, nil
}

func clientFiles(username, password string, to endpoint) map[string]string {
	jaas := render.JAASConfig(username, password)
	protocol := render.SecurityProtocol(to.authority != "", true)
	java := render.Client{BootstrapServers: to.bootstrap, CA: []byte(to.authority), User: username, Password: password}
	files := map[string]string{
		"username": username, passwordKey: password, "bootstrap.servers": to.bootstrap,
		"security.protocol": protocol, "sasl.mechanism": render.Mechanism, "sasl.jaas.config": jaas,
		"client.properties": render.ClientProperties(java),
	}
	librdkafka := fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=%s\nsasl.mechanism=%s\n"+
		"sasl.username=%s\nsasl.password=%s\n", to.bootstrap, protocol, render.Mechanism, username, password)
	if to.authority != "" {
		files[render.KeyCA] = to.authority
		librdkafka += "ssl.ca.location=" + mountPath + "/" + render.KeyCA + "\n"
	}
	files["librdkafka.properties"] = librdkafka
	return files
}
