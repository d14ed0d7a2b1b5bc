package topic

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/controller/entity"
)

var errKilled = errors.New("killed")

// world is a cluster and an API server. The write with the number killAt is applied, and then the operator is killed.
type world struct {
	stored         v1alpha1.FluxmqTopic
	topic          *observed
	writes, killAt int
	refusal        error
	losesRace      bool // Another client creates the topic just after the validation.
}

func (w *world) wrote() error {
	if w.writes++; w.writes == w.killAt {
		return errKilled
	}
	return nil
}

func (w *world) observe(context.Context) (*observed, error) { return w.topic, nil }

func (w *world) create(ctx context.Context, validateOnly bool) (*observed, error) {
	if validateOnly {
		return nil, w.refusal
	}
	w.topic = &observed{id: "id", factors: []int32{3}, config: map[string]setting{"foreign": {"1", true}}}
	if w.losesRace {
		return nil, errBrokerBehind
	}
	return w.topic, w.alter(ctx, change{set: w.stored.Spec.Config.Strings()}, false)
}

func (w *world) alter(_ context.Context, c change, validateOnly bool) error {
	if validateOnly || w.refusal != nil {
		return w.refusal
	}
	for key, value := range c.set {
		w.topic.config[key] = setting{value, true}
	}
	for _, key := range c.remove {
		delete(w.topic.config, key)
	}
	return w.wrote()
}

func (w *world) delete(context.Context, string) error {
	w.topic = nil
	return w.wrote()
}

func (w *world) apply(wanted config) error {
	w.stored.Spec.Config = wanted
	t := w.stored.DeepCopy()
	commit := func(context.Context) error {
		t.DeepCopyInto(&w.stored)
		return w.wrote()
	}
	err := sync(context.Background(), t, entity.Pass{Commit: commit}, w)
	if !errors.Is(err, errKilled) {
		t.DeepCopyInto(&w.stored)
	}
	return err
}

// The resource is edited while the operator is down, so only the status can say which keys were set.
func TestKilledAfterEachWrite(t *testing.T) {
	for killAt := 1; killAt <= 4; killAt++ {
		w := &world{killAt: killAt}
		if err := errors.Join(w.apply(config{"a": "1"}), w.apply(config{"b": "1"})); !errors.Is(err, errKilled) {
			t.Fatalf("write %d was not reached: %v", killAt, err)
		}
		err := w.apply(config{"c": "1"})
		keys := slices.Sorted(maps.Keys(w.topic.config))
		if err != nil || !slices.Equal(keys, []string{"c", "foreign"}) || w.stored.Status.TopicID != "id" {
			t.Errorf("killed after write %d: %v, %v, %+v", killAt, err, keys, w.stored.Status)
		}
		if before := w.writes; w.apply(config{"c": "1"}) != nil || w.writes != before {
			t.Errorf("killed after write %d: a settled topic was written", killAt)
		}
	}
}

func TestRefusedChangeAdoptsNothing(t *testing.T) {
	w := &world{topic: existing(), refusal: errors.New("refused")}
	if w.apply(config{"segment.ms": "x"}) == nil || w.stored.HasAdopted() || len(w.stored.Status.ManagedKeys) > 0 {
		t.Errorf("the status is %+v", w.stored.Status)
	}
}

func TestRefusedTopicWritesNothing(t *testing.T) {
	w := &world{refusal: errors.New("refused")}
	if w.apply(config{"a": "1"}) == nil || w.writes > 0 || w.topic != nil {
		t.Errorf("%d writes gave %+v", w.writes, w.topic)
	}
}

func TestStaleResourceChangesNothing(t *testing.T) {
	stale := entity.Pass{Commit: func(context.Context) error { return errors.New("stale") }}
	empty, full := &world{}, &world{topic: existing()}
	for _, err := range []error{
		sync(t.Context(), &v1alpha1.FluxmqTopic{}, stale, empty),
		sync(t.Context(), &v1alpha1.FluxmqTopic{Status: managing("segment.ms")}, stale, full),
		cleanup(t.Context(), &v1alpha1.FluxmqTopic{Status: managing()}, stale, full),
	} {
		if err == nil || empty.writes+full.writes > 0 {
			t.Errorf("got %v after %d writes", err, empty.writes+full.writes)
		}
	}
}

func (w *world) isDeletedWithResource() bool {
	pass := entity.Pass{Commit: func(context.Context) error { return nil }}
	return cleanup(context.Background(), &w.stored, pass, w) == nil && w.topic == nil
}

func TestWhichTopicIsDeleted(t *testing.T) {
	type resource = v1alpha1.FluxmqTopic
	for name, c := range map[string]struct {
		world
		want bool
	}{
		"created":                     {world{}, true},
		"killed before it has the id": {world{killAt: 2}, true},
		"a client is faster":          {world{losesRace: true}, false},
		"found":                       {world{topic: existing()}, false},
		"adopt":                       {world{topic: existing(), stored: resource{Spec: spec{Adopt: true}}}, true},
		"adopt only":                  {world{topic: existing(), stored: resource{Spec: spec{AdoptOnly: true}}}, true},
		"of an earlier operator":      {world{topic: existing(), stored: resource{Status: managing()}}, true},
	} {
		first, second := c.apply(nil), c.apply(nil)
		if got := c.isDeletedWithResource(); second != nil || got != c.want {
			t.Errorf("%s: deleted is %t after %v and %v", name, got, first, second)
		}
	}
}

func TestUnusedTopicLosesItsDefaultsWithoutConsent(t *testing.T) {
	w, compact := &world{topic: existing(), killAt: 1}, config{"cleanup.policy": "compact"}
	w.topic.isUnused = true
	if err := w.apply(config{"retention.ms": "9"}); reasonOf(err) != reasonDataLoss {
		t.Errorf("a key that was set on the topic gives %v", err)
	}
	if err := w.apply(compact); !errors.Is(err, errKilled) || w.stored.HasAdopted() {
		t.Errorf("got %v and %+v before the change", err, w.stored.Status)
	}
	if err := w.apply(compact); err != nil || w.topic.config["cleanup.policy"].value != "compact" {
		t.Errorf("got %v and %v", err, w.topic.config)
	}
}
