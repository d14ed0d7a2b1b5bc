package plan

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestAvailable(t *testing.T) {
	for _, r := range []rule{
		{"one node is down", given(crashed(2), isr(1, 3)), "Serving", ""},
		{"a partition needs no more replicas than it has", given(placed(1)), "Serving", ""},
		{"forming", given(unformed), "Forming", ""},
		{"no response", given(unreachable), "ClusterUnknown", "timeout"},
		{"no leader", given(noQuorum), "NoQuorum", ""},
		{"the metadata is late about the quorum", given(crashed(0, 2)), "NoQuorum", "1 of the 3"},
		{"the metadata is late about an ISR", given(crashed(2, 3)), "UnderMinISR", "orders-0"},
		{"an offline partition", given(offline, paused), "PartitionOffline", "orders-0"},
		{"a small ISR", given(isr(1)), "UnderMinISR", "orders-0"},
	} {
		p := Next(r.in)
		if c := p.Available; c.Reason != r.want || c.Status != (r.want == "Serving") || !strings.Contains(c.Message, r.words) {
			t.Errorf("%s: got %+v", r.name, c)
		}
		if p.Serve == (r.want == "Forming") {
			t.Errorf("%s: Serve is %t", r.name, p.Serve)
		}
		if !p.Available.Status && p.Progressing.Reason == "Settled" {
			t.Errorf("%s: the cluster is called settled", r.name)
		}
	}
}

func TestWarnings(t *testing.T) {
	for words, in := range map[string]Input{
		"has 1 voter":                given(voters(1)),
		"orders-0 cannot spare":      given(placed(1, 2)),
		"spec.replace has no effect": given(replacing(2, "earlier")),
		"node 2 has been deleted":    given(claimDeleted(2)),
		"already at level 13":        given(level(12)),
		"Node 9 is registered":       given(func(in *Input) { in.Cluster.Brokers = append(in.Cluster.Brokers, Broker{ID: 9}) }),
	} {
		if got := Next(in).Warnings; len(got) != 1 || !strings.Contains(got[0], words) {
			t.Errorf("got %q, want one warning with %q", got, words)
		}
	}
}

// O8. Claim 0 is not bound, claim 1 is deleted, and claim 2 is larger already.
func TestClaimsGrowWhileBlocked(t *testing.T) {
	p := Next(given(larger, rolling, offline, claimDeleted(1),
		func(in *Input) { in.Claims[0].CapacityBytes, in.Claims[2].RequestedBytes = 0, 30 }))
	if !p.Blocked.Status || !p.Serve || !slices.Equal(p.GrowClaims, []ClaimSize{{"a", 3, "claim3", 20}}) {
		t.Errorf("got %+v", p)
	}
	if p := Next(given(larger, paused)); p.GrowClaims != nil {
		t.Errorf("a paused cluster grows %v", p.GrowClaims)
	}
	checkRules(t, []rule{{"growth ends with the capacity", given(larger), "waiting GrowingVolumes", "node 0"}})
}

func TestPlanDependsOnNeitherOrderNorTime(t *testing.T) {
	reversed := func(in *Input) { slices.Reverse(in.Pods); slices.Reverse(in.Claims); in.Now = now.Add(time.Minute) }
	trouble := all(rolling, larger, health(Behind, 1, 2, 3))
	in := given(trouble, reversed)
	if a, b := Next(given(trouble)), Next(in); !reflect.DeepEqual(a, b) {
		t.Errorf("got %+v and %+v", a, b)
	}
	if !reflect.DeepEqual(in, given(trouble, reversed)) {
		t.Error("Next has changed its input")
	}
}
