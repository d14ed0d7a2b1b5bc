package plan

import (
	"testing"
	"time"
)

// Strimzi #7484.
func TestFullDisksGrowWhileAllNodesAreDown(t *testing.T) {
	if p := Next(given(larger, crashed(0, 1, 2, 3), unreachable)); len(p.GrowClaims) != 4 {
		t.Errorf("got %+v", p.GrowClaims)
	}
}

// Redpanda operator #90 and #1906.
func TestRemovedPoolStaysUntilItIsKnownToBeEmpty(t *testing.T) {
	removed := all(runPool("b", 10, 3), placed(10, 11, 12))
	for name, outage := range map[string]edit{
		"none":                 all(),
		"no broker responds":   unreachable,
		"no quorum":            noQuorum,
		"the pool is down":     all(crashed(10, 11, 12), offline),
		"all nodes are down":   all(crashed(0, 1, 2, 3, 10, 11, 12), unreachable),
		"a node is not listed": all(unregistered(12), crashed(12)),
	} {
		in := given(removed, outage)
		in.Record = Next(in).Record
		if p := Next(in); p.Action.Kind != StartDecommission && (p.Action.Kind != None || name == "none") {
			t.Errorf("%s: got %s", name, summary(p))
		}
	}
}

// Strimzi #5234.
func TestStuckGrowthIsBlocked(t *testing.T) {
	resizing := func(ago time.Duration, text string) edit {
		return func(in *Input) { in.Claims[2].Resize = Resize{now.Add(-ago), text} }
	}
	checkRules(t, []rule{
		{"a driver may try again", given(larger, resizing(time.Minute, "busy")), "waiting GrowingVolumes", ""},
		{"it keeps failing", given(larger, resizing(time.Hour, "no space")), "blocked VolumeCannotGrow", "node 2: no space"},
		{"it names no cause", given(larger, resizing(time.Hour, "")), "blocked VolumeCannotGrow", "node 2. Read"},
	})
}
