package entity

import "sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

// Precedes reports whether a wins over b when both name the same topic or user. The older resource wins (O7). Creation
// times have only seconds, so in a tie the one that has already acted stays the winner.
func Precedes(a, b Resource) bool {
	if order := a.GetCreationTimestamp().Compare(b.GetCreationTimestamp().Time); order != 0 {
		return order < 0
	}
	if a.HasAdopted() != b.HasAdopted() {
		return a.HasAdopted()
	}
	return a.GetName() < b.GetName()
}

// conflict returns a problem if one of the rivals wins.
func conflict(resource Resource, rivals []Resource) error {
	winner := resource
	for _, rival := range rivals {
		if Precedes(rival, winner) {
			winner = rival
		}
	}
	if winner == resource {
		return nil
	}
	return Problemf(ReasonConflict, "The older resource %s also names %s, so this one has no effect. Delete one of them.",
		winner.GetName(), resource.KafkaName())
}

// Successor returns a copy of the rival that takes effect when the resource is gone, or nil. It fails until that rival
// has its finalizer, without which it could vanish with what it has been given.
func (p Pass) Successor() (Resource, error) {
	var next Resource
	for _, rival := range p.Rivals {
		if rival.GetDeletionTimestamp() == nil && (next == nil || Precedes(rival, next)) {
			next = rival
		}
	}
	if next == nil {
		return nil, nil
	}
	if !controllerutil.ContainsFinalizer(next, finalizer) {
		return nil, errStale
	}
	return next.DeepCopyObject().(Resource), nil
}
