package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/kafka"
	"fluxmq.io/operator/plan"
)

// These annotations are on the credentials, so they also hold for a resource that is deleted and applied again.
const (
	// annotationGuardedConfig has the keys that can delete records, as the newest pod template has them (O7).
	annotationGuardedConfig = "fluxmq.io/guarded-config"
	// annotationSetsMinISR says that the cluster's min ISR may have come from spec.config.
	annotationSetsMinISR = "fluxmq.io/sets-min-isr"
)

// checkDataLoss is O7. Before the cluster has formed, it has no records.
func (p *pass) checkDataLoss() error {
	if !p.identity.Formed {
		return nil
	}
	var applied map[string]string
	if text, ok := p.credentials.Annotations[annotationGuardedConfig]; ok && json.Unmarshal([]byte(text), &applied) != nil {
		return blockedBy("Refused", "The annotation %s of the Secret %s is damaged. Check the retention in spec.config, "+
			"and then remove the annotation.", annotationGuardedConfig, p.credentials.Name)
	}
	if applied == nil && p.cluster.Spec.ExistingClusterID != "" && !statesRetention(p.cluster.Spec.Config) {
		return blockedBy("Refused", "The earlier config was lost with the credentials, and the defaults delete records after "+
			"a week. State log.retention.hours and log.cleanup.policy in spec.config. The defaults are 168 and delete.")
	}
	if keys := p.risks.DataLossKeys(applied, p.cluster.Spec.Config.Strings(), p.cluster.Spec.AllowDataLoss); len(keys) > 0 {
		return blockedBy("Refused", "The change of %s in spec.config can delete records. "+
			"Revert it, or name the key in spec.allowDataLoss.", strings.Join(keys, " and "))
	}
	return nil
}

func statesRetention(config v1alpha1.Config) bool {
	return config["log.cleanup.policy"] != "" &&
		cmp.Or(config["log.retention.ms"], config["log.retention.minutes"], config["log.retention.hours"]) != ""
}

// recordConfig must succeed before the spec's config can take effect.
func (p *pass) recordConfig(ctx context.Context) error {
	var recorded map[string]string
	_ = json.Unmarshal([]byte(p.credentials.Annotations[annotationGuardedConfig]), &recorded) // A new cluster has none.
	guarded, err := json.Marshal(p.risks.GuardedConfig(p.cluster.Spec.Config.Strings(), recorded))
	if err != nil {
		return err
	}
	_, setsMinISR := p.cluster.Spec.Config[kafka.MinISRKey]
	if p.credentials.Annotations[annotationGuardedConfig] == string(guarded) && (!setsMinISR || p.ownsMinISR()) {
		return nil
	}
	return p.changeCredentials(ctx, func(secret *corev1.Secret) {
		metav1.SetMetaDataAnnotation(&secret.ObjectMeta, annotationGuardedConfig, string(guarded))
		if setsMinISR {
			metav1.SetMetaDataAnnotation(&secret.ObjectMeta, annotationSetsMinISR, "true")
		}
	})
}

func (p *pass) ownsMinISR() bool {
	return metav1.HasAnnotation(p.credentials.ObjectMeta, annotationSetsMinISR)
}

// isApplied says that the spec has passed its checks, and that each pool's template has it.
func (p *pass) isApplied() bool {
	lacksTemplate := func(pool plan.Pool) bool {
		return !slices.ContainsFunc(p.input.Sets, func(set plan.Set) bool {
			return set.Pool == pool.Name && set.FirstID == pool.FirstID && set.Revision == pool.Revision && !set.Deleting
		})
	}
	return p.input.Spec.Refusal == "" && !slices.ContainsFunc(p.input.Spec.Pools, lacksTemplate)
}

// keepConfig corrects the record of a change that was reverted before any template got it.
func (p *pass) keepConfig(ctx context.Context) error {
	if !p.isApplied() {
		return nil
	}
	if err := p.recordConfig(ctx); err != nil || !p.ownsMinISR() || p.input.Cluster == nil {
		return err
	}
	return cannot(p.keepMinISR(ctx), reasonWriteFailed, "set the cluster's %s", kafka.MinISRKey)
}

// warnOfUnknownKeys shows a misspelt key, which passes the check Job. Only a node that runs with it can report it.
func (p *pass) warnOfUnknownKeys(ctx context.Context) error {
	if !p.settled() || p.input.Cluster == nil || len(p.cluster.Spec.Config) == 0 {
		return nil
	}
	brokers, err := p.clients.For(ctx, p.cluster)
	if err != nil {
		return err
	}
	unknown, err := kafka.UnknownKeys(ctx, brokers, p.source, slices.Sorted(maps.Keys(p.cluster.Spec.Config)))
	if len(unknown) > 0 {
		p.warnings = append(p.warnings, oneLine("The nodes do not know these keys of spec.config, and ignore them: "+
			strings.Join(unknown, ", ")+".", messageBytes))
	}
	return err
}

// keepMinISR sets the one key that a restart does not apply. If the key is removed, it restores the default once.
//
// A lower value may be needed at once, while a node is down. A higher one waits, or the roll could stop the writes.
func (p *pass) keepMinISR(ctx context.Context) error {
	value, wanted := p.cluster.Spec.Config.Strings()[kafka.MinISRKey]
	if !wanted {
		value = kafka.DefaultMinISR
	}
	brokers, err := p.clients.For(ctx, p.cluster)
	if err != nil {
		return err
	}
	changed, err := kafka.SetClusterMinISR(ctx, brokers.Broker(p.source), value, p.settled())
	if changed {
		p.announce(ctx, corev1.EventTypeNormal, "SetMinISR", "The cluster's "+kafka.MinISRKey+" is now "+value+".")
	}
	if err != nil || wanted || !p.settled() {
		return err
	}
	return p.changeCredentials(ctx, func(secret *corev1.Secret) { delete(secret.Annotations, annotationSetsMinISR) })
}
