package plan

// identity is done if the Secret exists, and everything that was observed has its cluster id (O6).
func (v *view) identity() decision {
	if v.Secret == nil {
		if len(v.Claims) > 0 || len(v.Sets) > 0 || v.ClusterID != "" {
			return decide(blocked, "SecretMissing", "The Secret with the cluster's id is gone. Restore it. "+
				"To start an empty cluster instead, delete this resource and its claims.")
		}
		return act(Action{Kind: CreateSecret}, "Forming", "The cluster gets its id.")
	}
	id := v.Secret.ClusterID
	if v.ClusterID != "" && v.ClusterID != id {
		return decide(blocked, "WrongCluster", "The Secret has the cluster id %q, but this cluster is %q. "+
			"Restore the Secret.", id, v.ClusterID)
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
	return decision{}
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
