package plan

import (
	"cmp"
	"slices"
)

// identity is done if the Secret exists, and everything that was observed has its cluster id (O6).
func (v *view) identity() decision {
	if v.Secret == nil {
		return v.createSecret()
	}
	id := v.Secret.ClusterID
	if given := v.Spec.ExistingClusterID; given != "" && given != id {
		if v.Cluster != nil && v.Cluster.ID == id {
			return decide(blocked, "WrongCluster", "spec.existingClusterId is %q, but the Secret and the brokers have %q. "+
				"Correct or remove the field.", given, id)
		}
		return decide(blocked, "WrongCluster", "spec.existingClusterId is %q, but the Secret has %q. If the Secret is the "+
			"wrong one, delete it and this resource, and apply the resource again.", given, id)
	}
	if v.ClusterID != "" && v.ClusterID != id {
		return decide(blocked, "WrongCluster", "The Secret has the cluster id %q, but this cluster is %q. "+
			"Restore the Secret. If it is the right one, delete this resource and apply it again.", id, v.ClusterID)
	}
	for _, c := range v.Claims {
		if c.ClusterID != "" && c.ClusterID != id {
			return decide(blocked, "WrongCluster", "The claim of node %d belongs to cluster %q, but the Secret has %q.",
				c.Node, c.ClusterID, id)
		}
	}
	if v.Cluster != nil && v.Cluster.ID != id {
		return decide(blocked, "WrongCluster", "The brokers belong to cluster %q, but the Secret has %q.", v.Cluster.ID, id)
	}
	for _, s := range v.Sets {
		if s.ClusterID != "" && s.ClusterID != id && !s.Deleting {
			return decide(blocked, "WrongCluster", "Pool %s was started for cluster %q, but the Secret has %q. If the Secret "+
				"is the right one, delete this resource, which keeps the volumes, and apply it again.", s.Pool, s.ClusterID, id)
		}
	}
	return decision{}
}

// createSecret replaces lost credentials only if the resource names their cluster. Nodes with different credentials
// cannot form a quorum, so none may be running.
func (v *view) createSecret() decision {
	given, known := v.Spec.ExistingClusterID, []string{v.ClusterID}
	for _, c := range v.Claims {
		known = append(known, c.ClusterID)
	}
	other := slices.IndexFunc(known, func(id string) bool { return id != "" && id != given })
	switch {
	case given == "" && len(v.Claims) == 0 && len(v.Sets) == 0 && v.ClusterID == "":
		return act(Action{Kind: CreateSecret}, "Forming", "The cluster gets its id.")
	case given == "":
		return decide(blocked, "SecretMissing", "The Secret with the cluster's id is gone. Restore it. To get new "+
			"credentials, set spec.existingClusterId to %s. To start an empty cluster, delete this resource and its claims.",
			cmp.Or(cmp.Or(known...), "the cluster.id in a volume's data/meta.properties"))
	case other >= 0:
		return decide(blocked, "WrongCluster", "spec.existingClusterId is %q, but the claims or the status have %q.",
			given, known[other])
	case len(v.Sets) > 0 || len(v.Pods) > 0:
		return decide(blocked, "SecretMissing", "New credentials need all nodes stopped. "+
			"Delete this resource, which keeps the volumes, and apply it again.")
	case len(v.Claims) == 0:
		return decide(blocked, "ClaimsMissing", "spec.existingClusterId is set, but no claim has this cluster's labels. "+
			"Restore the claims first. To start an empty cluster, remove the field.")
	}
	return act(Action{Kind: CreateSecret}, "Forming", "The cluster on the volumes gets new credentials.")
}

// markFormed waits for all nodes: each voter must have been formatted as an initial controller, and
// the first topics must be spread over all brokers.
func (v *view) markFormed() decision {
	if v.Secret.Formed || v.checkNodes(v.wantedNodes(), 0).state != done {
		return decision{}
	}
	return act(Action{Kind: MarkFormed}, "Forming", "The cluster has formed. From now on, an empty volume only joins it.")
}

// raiseFeatureLevel cannot be undone, so every node must have proved itself on the wanted revision.
func (v *view) raiseFeatureLevel() decision {
	level, c := v.Spec.FeatureLevel, v.Cluster
	if c == nil || level <= c.FeatureLevel || len(v.outdatedPods()) > 0 || len(v.leavingMembers()) > 0 {
		return decision{}
	}
	switch d := v.checkNodes(v.wantedNodes(), v.ReadyFor); {
	case d.state != done:
		return d.delays("Feature level %d", level)
	case c.FeatureLevel == 0 || c.MaxFeatureLevel == 0:
		return decide(waiting, "ClusterUnknown", "Feature level %d waits, because the current level is unknown.", level)
	case level > c.MaxFeatureLevel:
		return decide(blocked, "FeatureLevelUnsupported", "spec.featureLevel is %d, but the image supports at most %d.",
			level, c.MaxFeatureLevel)
	}
	return act(Action{Kind: RaiseFeatureLevel, Level: level}, "RaisingFeatureLevel",
		"The feature level rises from %d to %d.", c.FeatureLevel, level)
}
