package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/kafka"
	"fluxmq.io/operator/plan"
	"fluxmq.io/operator/render"
)

// annotationOverrides holds ownValues on the credentials, which outlive the resource and its status.
const annotationOverrides = "fluxmq.io/dynamic-config"

// hiddenKeysDeadline keeps a warning from holding up the pass.
const hiddenKeysDeadline = 3 * time.Second

// ownValues has, for each key, the dynamic values that may be the operator's. A value is stored before it is set.
type ownValues map[string][]string

func (o ownValues) has(key, value string) bool {
	return slices.ContainsFunc(o[key], func(own string) bool { return kafka.SameValue(own, value) })
}

// dynamicConfig applies changes of spec.config without a restart (O11).
type dynamicConfig struct {
	overrides map[string]kafka.Override
	files     map[string]map[string]string // by the name of their ConfigMap
	// lacksFile says that a mounted ConfigMap is gone, so any value may still be needed.
	lacksFile bool
	dynamicChanges
}

type dynamicChanges struct {
	writes map[string]*string // nil removes a key
	// before must be stored before the writes. It is nil if nothing was planned.
	before  ownValues
	foreign []string // the keys for which somebody else's dynamic value hides the spec's
}

// compareFiles finds the pods that need no restart, provided that the brokers take the dynamic values.
func (p *pass) compareFiles() {
	if !p.identity.Formed {
		return
	}
	d := &p.dynamic
	d.files = map[string]map[string]string{}
	var mounted []string
	for _, set := range p.input.Sets {
		mounted = append(mounted, p.configMapsOf(set.Pool, p.set(set.Pool).Spec.Template.Spec)...)
	}
	for _, pod := range p.input.Pods {
		mounted = append(mounted, p.configMapsOf(pod.Pool, p.pod(pod.Pool, pod.Node).Spec)...)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(mounted))) {
		if configMap := named(p.configMaps.Items, name); configMap != nil {
			d.files[name] = render.FileOf(configMap)
		} else {
			d.lacksFile = true
		}
	}
	d.overrides = kafka.Overrides(p.cluster.Spec.Config.Strings(), slices.Collect(maps.Values(d.files)))
	p.markAdapted(nil)
}

func (p *pass) markAdapted(refused []string) {
	keys := []string{kafka.MinISRKey}
	for key, override := range p.dynamic.overrides {
		if !override.Risky && !slices.Contains(refused, key) {
			keys = append(keys, override.Keys...)
		}
	}
	for i, pod := range p.input.Pods {
		hasTemplate := slices.ContainsFunc(p.input.Sets, func(set plan.Set) bool {
			return set.Pool == pod.Pool && p.isUpdated(set.Pool, set.Revision)
		})
		mounted := p.configMapsOf(pod.Pool, p.pod(pod.Pool, pod.Node).Spec)
		p.input.Pods[i].Adapted = hasTemplate && len(mounted) == 1 &&
			p.render.DiffersOnlyIn(keys, p.pool(pod.Pool), pod.Revision, p.dynamic.files[mounted[0]])
	}
}

// planDynamicConfig waits for the templates, because only then has the config passed its check and O7.
func (p *pass) planDynamicConfig(ctx context.Context, broker kmsg.Requestor) error {
	d := &p.dynamic
	if d.overrides == nil || !p.isApplied() {
		return nil
	}
	live, err := kafka.ClusterKeys(ctx, broker)
	if err != nil {
		return err
	}
	own, _ := getJSON[ownValues](p.credentials, annotationOverrides)
	d.dynamicChanges = d.decide(live, own)
	var refused []string
	for key, value := range d.writes {
		if value == nil {
			continue
		}
		takes, err := kafka.TakesClusterKey(ctx, broker, key, *value)
		if err != nil {
			break // The write will report it.
		}
		if !takes {
			refused = append(refused, key)
			delete(d.writes, key)
		}
	}
	p.markAdapted(refused)
	return nil
}

// decide does no I/O. A value that somebody else has set wins, as it does over a file: it may be a longer retention.
func (d *dynamicConfig) decide(live map[string]string, own ownValues) dynamicChanges {
	c := dynamicChanges{writes: map[string]*string{}, before: ownValues{}}
	maps.Copy(c.before, own)
	for key, wanted := range d.overrides {
		value, isSet := live[key]
		isWanted := isSet && kafka.SameValue(value, wanted.Value)
		needed := wanted.Needed || d.lacksFile && own[key] != nil
		switch {
		case isWanted && needed: // Also if the record was lost, or the resource has caught up with a change by hand.
			c.before[key] = []string{wanted.Value}
		case isWanted && wanted.Stated && !own.has(key, value):
			// The record may have been lost with the credentials. The value would then hide each later change.
			c.before[key] = []string{wanted.Value}
		case isSet && !own.has(key, value):
			if !isWanted && (wanted.Stated || needed) {
				c.foreign = append(c.foreign, key)
			}
		case needed && !wanted.Risky:
			c.writes[key], c.before[key] = &wanted.Value, []string{wanted.Value}
			if isSet {
				c.before[key] = append(c.before[key], value)
			}
		case !needed && own[key] != nil:
			c.writes[key] = nil
		}
	}
	slices.Sort(c.foreign)
	return c
}

// after returns what to store once the writes have succeeded.
func (c dynamicChanges) after() ownValues {
	own := maps.Clone(c.before)
	for key, value := range c.writes {
		if delete(own, key); value != nil {
			own[key] = []string{*value}
		}
	}
	return own
}

// keepDynamicConfig needs a quorum, and no other health (O9).
func (p *pass) keepDynamicConfig(ctx context.Context) error {
	c := p.dynamic.dynamicChanges
	if c.before == nil || p.input.Cluster == nil {
		return nil
	}
	if len(c.foreign) > 0 {
		p.warnings = append(p.warnings, oneLine("spec.config has no effect on "+strings.Join(c.foreign, ", ")+
			", because somebody has set a dynamic value for the cluster. Remove that with `fluxmq config delete`.", messageBytes))
	}
	if err := p.storeOwnValues(ctx, c.before); err != nil || len(c.writes) == 0 {
		return err
	}
	keys := strings.Join(slices.Sorted(maps.Keys(c.writes)), ", ")
	brokers, err := p.clients.For(ctx, p.cluster)
	if err == nil {
		err = kafka.SetClusterKeys(ctx, brokers.Broker(p.source), c.writes)
	}
	if err != nil {
		return cannot(err, reasonWriteFailed, "change %s in the running cluster", keys)
	}
	p.announce(ctx, corev1.EventTypeNormal, "SetConfig", "The running cluster follows spec.config in "+keys+".")
	return p.storeOwnValues(ctx, c.after())
}

// warnOfHiddenKeys names the first such broker. It also asks full ones, because the key may be the retention that would
// free them. A broker that does not respond is the planner's to report.
func (p *pass) warnOfHiddenKeys(ctx context.Context) error {
	if p.input.Cluster == nil {
		return nil
	}
	brokers, err := p.clients.For(ctx, p.cluster)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, hiddenKeysDeadline)
	defer cancel()
	for _, id := range p.joinedBrokers() {
		if keys, err := kafka.HiddenKeys(ctx, brokers.Broker(id), id, p.dynamic.overrides); err == nil && len(keys) > 0 {
			p.warnings = append(p.warnings, oneLine(fmt.Sprintf("spec.config has no effect on %s of node %d, because somebody "+
				"has set a dynamic value for that broker. Remove that with `fluxmq config delete --broker %[2]d`.",
				strings.Join(keys, ", "), id), messageBytes))
			break
		}
	}
	return nil
}

func (p *pass) storeOwnValues(ctx context.Context, values ownValues) error {
	if stored, _ := getJSON[ownValues](p.credentials, annotationOverrides); maps.EqualFunc(stored, values, slices.Equal) {
		return nil
	}
	return p.changeCredentials(ctx, func(secret *corev1.Secret) { setJSON(secret, annotationOverrides, values) })
}
