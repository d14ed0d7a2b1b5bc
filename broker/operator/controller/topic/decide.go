package topic

import (
	"maps"
	"slices"
	"strings"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/controller/entity"
	"fluxmq.io/operator/kafka"
)

const (
	reasonInternal   = "InternalTopic"
	reasonMirror     = entity.ReasonMirror
	reasonVanished   = "TopicVanished"
	reasonReplaced   = "TopicReplaced"
	reasonNotFound   = entity.ReasonTopicNotFound
	reasonNotAdopted = "NotAdopted"
	reasonDataLoss   = "DataLossNotAllowed"
	reasonPartitions = "TooManyPartitions"
	reasonFactor     = "ReplicationFactorDiffers"
)

// observed is a topic as the cluster has it.
type observed struct {
	id                   string
	isInternal, isMirror bool
	factors              []int32 // the replication factor of each partition
	config               map[string]setting
	risks                kafka.Risks
	isUnused             bool // It has never had a record. This is asked only for an adoption that would need consent.
}

type setting struct {
	value string
	isOwn bool // It is set on the topic, and not inherited.
}

// change is what the cluster is asked to do with an existing topic.
type change struct {
	set        map[string]string
	remove     []string
	partitions int32 // 0 leaves them
}

func (c change) altersConfig() bool { return len(c.set)+len(c.remove) > 0 }
func (c change) isEmpty() bool      { return !c.altersConfig() && c.partitions == 0 }

// admit returns a problem if the resource must not touch what the cluster has under its name. A nil `seen` means that
// there is no such topic, and it is admitted if it may be created.
func admit(t *v1alpha1.FluxmqTopic, seen *observed) error {
	name := t.KafkaName()
	switch {
	case seen != nil && seen.isInternal:
		return entity.Problemf(reasonInternal, "%s is an internal topic, which a resource cannot manage.", name)
	case seen == nil && t.HasAdopted(): // O7: an empty topic in its place would hide the loss.
		return entity.Problemf(reasonVanished, "The topic %s with the id %s no longer exists. "+
			"To create an empty one, delete this resource and apply it again.", name, t.Status.TopicID)
	case seen == nil && t.Spec.AdoptOnly:
		return entity.Problemf(reasonNotFound, "The topic %s does not exist, and spec.adoptOnly forbids creating it.", name)
	case seen == nil:
		return nil
	case t.HasAdopted() && seen.id != t.Status.TopicID:
		return entity.Problemf(reasonReplaced, "The topic %s with the id %s no longer exists, and another has its name. "+
			"To adopt that one, delete this resource and apply it again.", name, t.Status.TopicID)
	case seen.isMirror:
		return entity.Problemf(reasonMirror, "The topic %s is a read-only mirror of a cluster link. "+
			"This resource has no effect until the mirror is promoted.", name)
	}
	return nil
}

// decide returns the change for an admitted topic, or a problem if nothing may change.
func decide(t *v1alpha1.FluxmqTopic, seen *observed) (change, error) {
	c := configChange(t, seen)
	// O7. The keys act together, so none of them changes: a short retention.ms may be meant only with compaction.
	if keys := lacksConsent(c, seen, t.Spec.AllowDataLoss); len(keys) > 0 {
		return change{}, entity.Problemf(reasonDataLoss, "Changing %s can delete records, so nothing was changed. "+
			"To go on, name each of these keys in spec.allowDataLoss.", strings.Join(keys, " and "))
	}
	// A resource that does not fit may have the wrong name, so it must not get the right to delete the topic.
	if err := mismatch(t, seen); err != nil && !t.HasAdopted() {
		return change{}, err
	}
	if int(t.Spec.Partitions) > len(seen.factors) {
		c.partitions = t.Spec.Partitions
	}
	return c, nil
}

func configChange(t *v1alpha1.FluxmqTopic, seen *observed) change {
	c := change{set: t.Spec.Config.Strings()}
	// An inherited value is set too, so that the topic keeps it when the cluster's default changes.
	maps.DeleteFunc(c.set, func(key, value string) bool {
		return seen.config[key].isOwn && kafka.SameValue(seen.config[key].value, value)
	})
	for _, key := range t.Status.ManagedKeys { // O7: no other key is removed.
		if _, isWanted := t.Spec.Config[key]; !isWanted && seen.config[key].isOwn {
			c.remove = append(c.remove, key)
		}
	}
	return c
}

// lacksConsent describes each part of a change that can delete records and that `allowed` does not name.
func lacksConsent(c change, seen *observed, allowed []string) []string {
	var parts []string
	check := func(key string, after *string, text string) {
		before, isKnown := seen.config[key] // The cluster refuses a key that it does not describe here.
		if seen.isUnused && !before.isOwn { // A client has asked for the topic first, so it has got the defaults.
			return
		}
		if isKnown && seen.risks.Topic[key].MayDeleteRecords(before.value, after) && !slices.Contains(allowed, key) {
			parts = append(parts, key+" from "+before.value+" to "+text)
		}
	}
	for key, value := range c.set {
		check(key, &value, value)
	}
	for _, key := range c.remove {
		check(key, nil, "the cluster's default")
	}
	slices.Sort(parts)
	return parts
}

// mismatch returns a problem for a difference that the operator cannot remove.
func mismatch(t *v1alpha1.FluxmqTopic, seen *observed) error {
	if count := len(seen.factors); t.Spec.Partitions != 0 && int(t.Spec.Partitions) < count {
		return entity.Problemf(reasonPartitions, "The topic has %d partitions, and partitions cannot be removed. "+
			"Set spec.partitions to at least %d.", count, count)
	}
	for partition, factor := range seen.factors {
		if wanted := t.Spec.ReplicationFactor; wanted != 0 && factor != wanted {
			return entity.Problemf(reasonFactor, "Partition %d has the replication factor %d, which the operator does "+
				"not change. Run `fluxmq topic alter %s --replication-factor %d`, or correct spec.replicationFactor.",
				partition, factor, t.KafkaName(), wanted)
		}
	}
	return nil
}

// mayDelete reports whether the resource has created its topic, or was told to adopt it (O7).
func mayDelete(t *v1alpha1.FluxmqTopic) bool {
	return t.Status.Origin != v1alpha1.TopicFound || t.Spec.Adopt || t.Spec.AdoptOnly
}

// describe returns the message of a ready resource.
func describe(t *v1alpha1.FluxmqTopic) string {
	text := "The topic matches the resource."
	if t.Spec.DeletionPolicy == v1alpha1.DeletionPolicyDelete && !mayDelete(t) {
		text += " The resource did not create it, and will not delete it unless you set spec.adopt."
	}
	return text
}

// admitDeletion returns a problem if the topic must outlive a resource that asks for its deletion.
func admitDeletion(t *v1alpha1.FluxmqTopic, seen *observed, rivals []entity.Resource) error {
	for _, rival := range rivals { // Renaming a resource creates the new one and deletes the old one.
		if rival.GetDeletionTimestamp() == nil || entity.Precedes(rival, t) {
			return entity.Problemf(entity.ReasonConflict, "The resource %s also names it.", rival.GetName())
		}
	}
	switch {
	case seen.id != t.Status.TopicID:
		return entity.Problemf(reasonReplaced, "It is not the topic that this resource has managed.")
	case !mayDelete(t):
		return entity.Problemf(reasonNotAdopted, "This resource did not create it, and spec.adopt is not set.")
	case seen.isMirror || seen.isInternal:
		return entity.Problemf(reasonMirror, "It has become a mirror or an internal topic.")
	}
	return nil
}
