package cluster

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"fluxmq.io/operator/plan"
)

// tlsVolume is the volume of a node's pod that has the certificate.
const tlsVolume = "tls"

func because(reason, format string, args ...any) plan.Obstacle {
	return plan.Obstacle{Reason: reason, Clause: oneLine(steady(fmt.Sprintf(format, args...)), outputBytes)}
}

// findObstacles says for each present and each wanted template why a new pod could not start (O10).
func (p *pass) findObstacles(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readDeadline)
	defer cancel()
	for _, pod := range p.input.Pods {
		if err := p.readMountedSecrets(ctx, p.pod(pod.Pool, pod.Node).Spec); err != nil {
			return err
		}
	}
	for i := range p.input.Sets {
		set := &p.input.Sets[i]
		if set.Replicas == 0 || set.Deleting {
			continue
		}
		wanted := slices.IndexFunc(p.input.Spec.Pools, func(pool plan.Pool) bool {
			return pool.Name == set.Pool && pool.Revision != set.Revision && p.input.Spec.Refusal == ""
		})
		var err error
		if set.Obstacle, err = p.obstacleTo(ctx, *set, p.set(set.Pool).Spec.Template, p.mayNeedPod(*set)); err != nil {
			return err
		}
		p.lacksSecret = p.lacksSecret || set.Obstacle.Reason == reasonSecretMissing || set.Obstacle.Reason == reasonCertificate
		if wanted >= 0 {
			template := p.render.StatefulSet(p.pool(set.Pool), 0).Spec.Template
			if p.input.Spec.Pools[wanted].Obstacle, err = p.obstacleTo(ctx, *set, template, true); err != nil {
				return err
			}
		}
	}
	return nil
}

// mayNeedPod spares the admission webhooks a request in each pass of a settled cluster.
func (p *pass) mayNeedPod(set plan.Set) bool {
	return p.mayDisrupt() || p.pod(set.Pool, p.nextNode(set)) == nil ||
		slices.ContainsFunc(p.input.Pods, func(pod plan.Pod) bool {
			return pod.Pool == set.Pool && pod.Revision != set.Revision && pod.Health != plan.InSync
		})
}

func (p *pass) obstacleTo(ctx context.Context, set plan.Set, template corev1.PodTemplateSpec, asksAdmission bool) (plan.Obstacle, error) {
	if err := p.readMountedSecrets(ctx, template.Spec); err != nil {
		return plan.Obstacle{}, err
	}
	if o := cmp.Or(p.secretObstacle(template.Spec), p.keyObstacle(set.Pool, template.Spec)); o.Reason != "" || !asksAdmission {
		return o, nil
	}
	return p.admissionObstacle(ctx, set, template), nil
}

func (p *pass) readMountedSecrets(ctx context.Context, pod corev1.PodSpec) (err error) {
	for _, volume := range pod.Volumes {
		if volume.Secret == nil {
			continue
		}
		name := volume.Secret.SecretName
		if _, isRead := p.secrets[name]; !isRead {
			if p.secrets[name], err = p.readSecret(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *pass) secretObstacle(pod corev1.PodSpec) plan.Obstacle {
	for _, volume := range pod.Volumes {
		source := volume.Secret
		if source == nil || source.Optional != nil && *source.Optional {
			continue
		}
		if secret := p.secrets[source.SecretName]; secret == nil {
			return because(reasonSecretMissing, "the Secret %s does not exist", source.SecretName)
		} else if secret.Name == p.names.CredentialsSecret() && p.identity.ClusterID == "" {
			return because(reasonSecretMissing, "the Secret %s does not have the cluster's credentials", secret.Name)
		}
	}
	if secret := p.tlsSecretOf(pod); secret != nil {
		if err := p.checkFitsPeers(secret); err != nil {
			return because(reasonCertificate, "the certificate in the Secret %s is unusable: %v", secret.Name, err)
		}
	}
	return plan.Obstacle{}
}

// keyObstacle finds a key that a Secret has lost since the check Job ran. A new ConfigMap is left to that Job.
func (p *pass) keyObstacle(pool string, pod corev1.PodSpec) plan.Obstacle {
	for _, name := range p.configMapsOf(pool, pod) {
		configMap := named(p.configMaps.Items, name)
		if configMap == nil {
			continue
		}
		for secretName, key := range p.render.SecretKeys(configMap) {
			if secret := p.secrets[secretName]; secret != nil {
				if _, has := secret.Data[key]; !has {
					return because(reasonSecretMissing, "the Secret %s lacks the key %s", secretName, key)
				}
			}
		}
	}
	return plan.Obstacle{}
}

func (p *pass) tlsSecretOf(pod corev1.PodSpec) *corev1.Secret {
	for _, volume := range pod.Volumes {
		if volume.Name == tlsVolume && volume.Secret != nil {
			return p.secrets[volume.Secret.SecretName]
		}
	}
	return nil
}

// checkFitsPeers passes if a node with the Secret and the nodes that serve would accept each other.
func (p *pass) checkFitsPeers(secret *corev1.Secret) error {
	if _, err := p.verifyForNodes(secret); err != nil {
		return err
	}
	// If the Secret was overwritten, only a handshake shows what the nodes still serve.
	if isUnknownAuthority(p.askError) && secret.Name == p.cluster.Status.TLSSecret {
		return errors.New("its ca.crt lacks the authority of the certificate that the nodes serve")
	}
	for _, pod := range p.input.Pods {
		peer := p.tlsSecretOf(p.pod(pod.Pool, pod.Node).Spec)
		if peer == nil || peer == secret || pod.Health != plan.InSync && pod.Health != plan.Behind {
			continue
		}
		if _, err := verifyCertificate(peer, peer, p.input.Now); err != nil {
			continue // The node has refused that content, and the exchange may be the repair.
		}
		_, inward := verifyCertificate(peer, secret, p.input.Now)
		_, outward := verifyCertificate(secret, peer, p.input.Now)
		if inward != nil || outward != nil {
			return fmt.Errorf("running nodes have the Secret %s from another authority; "+
				"first put both authorities into ca.crt of both Secrets", peer.Name)
		}
	}
	return nil
}

func isUnknownAuthority(err error) bool {
	_, is := errors.AsType[x509.UnknownAuthorityError](err)
	return is
}

// budget allows no eviction while the pod could not start again, so that a drain waits too.
func (p *pass) budget() *policyv1.PodDisruptionBudget {
	budget := p.render.DisruptionBudget()
	if p.lacksSecret {
		budget.Spec.MaxUnavailable = new(intstr.FromInt32(0))
	}
	return budget
}

// keepExistingBudget is for a cluster in which the operator changes nothing else. It only closes and opens the budget.
func (p *pass) keepExistingBudget(ctx context.Context) error {
	live, wanted := &policyv1.PodDisruptionBudget{}, p.budget()
	found, err := p.read(ctx, wanted.Name, live)
	if !found {
		return err
	}
	if isClosed := live.Spec.MaxUnavailable.String() == "0"; isClosed == p.lacksSecret {
		return nil
	}
	return p.apply(ctx, wanted)
}
