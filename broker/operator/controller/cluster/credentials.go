package cluster

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

// checkUnlabelledClaims keeps restored claims, which the planner does not see, from getting a new cluster's id (O6).
func (p *pass) checkUnlabelledClaims(ctx context.Context) error {
	if p.plan.Action.Kind != plan.CreateSecret && p.plan.Blocked.Reason != reasonClaimsMissing {
		return nil
	}
	for _, pool := range p.input.Spec.Pools {
		if err := p.checkClaimsFree(ctx, pool.Name, pool.FirstID, pool.FirstID+pool.Replicas); err != nil {
			return err
		}
	}
	return nil
}

// storePasswords gives the cluster the passwords that replace lost ones. Until then, no follower can log in.
func (p *pass) storePasswords(ctx context.Context) error {
	if !p.identity.Recovering || len(p.joinedBrokers()) == 0 {
		return nil
	}
	brokers, err := p.clients.For(ctx, p.cluster)
	if err == nil {
		err = brokers.ResetPasswords(ctx, string(p.credentials.Data[render.KeyRecoveryPassword]),
			render.Passwords(p.credentials))
	}
	if err != nil {
		return cannot(err, reasonWriteFailed, "store the new passwords")
	}
	p.announce(ctx, corev1.EventTypeNormal, "StorePasswords", "The users admin, node and operator have new passwords.")
	if err := p.changeCredentials(ctx, render.MarkRecovered); err != nil {
		return err
	}
	return errOutdated // The pods are now outdated, so this pass must not report the cluster as settled.
}

// recordRoles lets render.CheckFixed refuse a resource that is applied again with other roles.
func (p *pass) recordRoles(ctx context.Context) error {
	pools := render.BrokerPools(p.cluster)
	if !p.settled() || p.credentials.Annotations[render.AnnotationBrokerPools] == pools {
		return nil
	}
	return p.changeCredentials(ctx, func(secret *corev1.Secret) {
		metav1.SetMetaDataAnnotation(&secret.ObjectMeta, render.AnnotationBrokerPools, pools)
	})
}

// explainAskError gives the remedy for a backup of the credentials that is older than their replacement.
func (p *pass) explainAskError() string {
	if errors.Is(p.askError, kerr.SaslAuthenticationFailed) && !p.identity.Recovering {
		return "they refuse the operator's password in the Secret " + p.names.CredentialsSecret() + ". If that lasts, " +
			"restore the Secret's latest version. If that is lost, delete the Secret and this resource, " +
			"and apply the resource with spec.existingClusterId"
	}
	return p.askError.Error()
}
