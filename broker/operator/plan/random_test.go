package plan_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"fluxmq.io/operator/plan"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of TestRandom, or 0 for a new one")
	seedCount = flag.Uint64("seeds", 60, "how many seeds TestRandom runs")
)

const (
	faultyTicks = 400
	calmTicks   = 1500
	quietTicks  = 10
)

// No plan breaks an invariant. Once the faults stop, the cluster reaches its Spec and stays there.
func TestRandom(t *testing.T) {
	first := *firstSeed
	if first == 0 {
		first = uint64(rand.Uint32())
	}
	t.Logf("seeds %d to %d", first, first+*seedCount-1)
	for seed := first; seed < first+*seedCount; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			w := newWorld(seed)
			if err := w.run(); err != nil {
				t.Fatalf("%s\n%s%v\nreplay: go test ./plan -run Random -seed %d -seeds 1",
					strings.Join(w.trace, "\n"), w.dump(), err, seed)
			}
		})
	}
}

func newWorld(seed uint64) *world {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(3600, 0).UTC(), leader: -1, level: 13,
		checked: map[string]bool{}}
	for id := range int32(modelIDs) {
		w.machines = append(w.machines, &machine{id: id})
	}
	w.voters, w.dedicated = []int32{1, 2, 3, 3, 3, 3, 5}[w.IntN(7)], w.one(3)
	w.spec.RebalanceOnScaleUp, w.heals, w.growsOnMount = !w.one(4), w.one(4), w.one(2)
	w.addPool("a", 0, w.voters, w.voters)
	if w.dedicated || w.one(3) {
		w.addPool("b", 10, 3, 0)
	}
	return w
}

func (w *world) run() error {
	events, pace := w.events(), 2+w.IntN(8)
	for range faultyTicks {
		w.tick()
		if w.one(pace) {
			events[w.IntN(len(events))]()
		}
		for range w.IntN(4) {
			if _, err := w.reconcile(); err != nil {
				return err
			}
		}
	}
	w.stopFaults()
	return w.converge()
}

func (w *world) converge() error {
	var last plan.Plan
	quiet := 0
	for range calmTicks {
		w.tick()
		w.assist()
		p, err := w.reconcile()
		if err != nil {
			return err
		}
		if quiet++; p.Progressing.Reason != "Settled" || !reflect.DeepEqual(p, last) || w.check != nil {
			quiet = 0
		}
		if last = p; quiet == quietTicks {
			return w.verifyEnd()
		}
	}
	return fmt.Errorf("the cluster does not settle: %s", last.Progressing.Message)
}

func (w *world) dump() string {
	var b strings.Builder
	fmt.Fprintf(&b, "spec %v, replace %v, quorum leader %d\n", w.spec, w.spec.Replace, w.leader)
	for _, s := range w.sets {
		fmt.Fprintf(&b, "set %v\n", *s)
	}
	for _, m := range w.machines {
		if m.claim != nil || m.registered {
			fmt.Fprintf(&b, "node %d: health %d, registered %t, fenced %t, lost %t, full %t, claim %v", m.id, w.health(m),
				m.registered, m.fenced, m.lost, m.full, m.claim)
			if m.pod != nil {
				fmt.Fprintf(&b, ", pod %s, deleting %t", m.pod.Revision, m.pod.Deleting)
			}
			b.WriteByte('\n')
		}
	}
	for _, p := range w.partitions {
		fmt.Fprintf(&b, "partition %v\n", *p)
	}
	return b.String()
}
