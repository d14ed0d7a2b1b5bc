package cluster

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

// storePasswords gives the cluster the passwords that replace lost ones. Until then, no follower can log in.
func (p *pass) storePasswords(ctx context.Context) error {
	if !p.identity.Recovering || len(p.brokersThatAre(plan.InSync))+len(p.brokersThatAre(plan.Behind)) == 0 {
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
