package user

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/controller/entity"
)

var errKilled = errors.New("killed")

// world is a cluster and an API server. The write with the number killAt is applied, and then the operator is killed.
type world struct {
	stored         *v1alpha1.FluxmqUser
	secret         *corev1.Secret
	password       string
	acls           map[acl]bool
	quotas         map[string]float64
	writes, killAt int
}

func newWorld() *world {
	return &world{stored: alice(), acls: aclsOf("foreign"), quotas: map[string]float64{"request_percentage": 9}}
}

func (w *world) write(change func()) error {
	if w.killAt > 0 && w.writes >= w.killAt {
		return errKilled
	}
	change()
	if w.writes++; w.writes == w.killAt {
		return errKilled
	}
	return nil
}

func (w *world) observe(context.Context) (observed, error) {
	return observed{w.password != "", maps.Clone(w.acls), maps.Clone(w.quotas)}, nil
}

func (w *world) createACLs(_ context.Context, acls []acl) error {
	return w.write(func() {
		for _, a := range acls {
			w.acls[a] = true
		}
	})
}

func (w *world) deleteACLs(_ context.Context, acls []acl) error {
	return w.write(func() {
		for _, a := range acls {
			delete(w.acls, a)
		}
	})
}

func (w *world) alterQuotas(_ context.Context, set map[string]float64, remove []string) error {
	return w.write(func() {
		maps.Copy(w.quotas, set)
		for _, key := range remove {
			delete(w.quotas, key)
		}
	})
}

func (w *world) acceptsPassword(_ context.Context, p string) (bool, error) {
	return p == w.password, nil
}
func (w *world) setPassword(_ context.Context, p string) error {
	return w.write(func() { w.password = p })
}
func (w *world) deletePassword(ctx context.Context) error    { return w.setPassword(ctx, "") }
func (w *world) get(context.Context) (*corev1.Secret, error) { return w.secret.DeepCopy(), nil }
func (w *world) put(_ context.Context, s *corev1.Secret) error {
	return w.write(func() { w.secret = s })
}
func (w *world) remove(ctx context.Context, _ *corev1.Secret) error { return w.put(ctx, nil) }

func (w *world) syncer() syncer {
	u := w.stored.DeepCopy()
	commit := func(context.Context) error { return w.write(func() { w.stored = u.DeepCopy() }) }
	return syncer{user: u, cluster: w, secrets: w, commit: commit}
}

func (w *world) apply(topics string, rate int64) error {
	w.stored.Spec.ACLs, w.stored.Spec.Quotas.ProducerByteRate = rules(topics), rate
	s := w.syncer()
	_, err := s.sync(context.Background())
	if !errors.Is(err, errKilled) {
		w.stored = s.user
	}
	return err
}

// The resource is edited while the operator is down, so only the status can say what was set.
func TestKilledAfterEachWrite(t *testing.T) {
	for killAt, wasKilled := 1, true; wasKilled; killAt++ {
		w := newWorld()
		w.killAt = killAt
		wasKilled = w.apply("a A", 5) != nil || w.apply("b B", 0) != nil
		if w.password != "" && w.secret == nil {
			t.Fatalf("killed after write %d: the password is stored nowhere", killAt)
		}
		w.killAt = 0
		err := w.apply("c", 0)
		if err != nil || !maps.Equal(w.acls, aclsOf("c foreign")) || len(w.quotas) != 1 ||
			w.password != string(w.secret.Data[passwordKey]) {
			t.Fatalf("killed after write %d: %v, %v, %v", killAt, err, w.acls, w.quotas)
		}
		if before := w.writes; w.apply("c", 0) != nil || w.writes != before {
			t.Fatalf("killed after write %d: a settled user was written", killAt)
		}
	}
}

func TestDeletedAfterEachWrite(t *testing.T) {
	for killAt, wasKilled := 1, true; wasKilled; killAt++ {
		w := newWorld()
		w.killAt = killAt
		wasKilled = w.apply("a A", 5) != nil || w.syncer().cleanup(t.Context()) != nil
		w.killAt = 0
		err := w.syncer().cleanup(t.Context())
		if err != nil || !w.stored.HasAdopted() || !maps.Equal(w.acls, aclsOf("foreign")) || len(w.quotas) != 1 ||
			w.password != "" || w.secret != nil {
			t.Fatalf("killed after write %d: %v, %+v", killAt, err, w)
		}
	}
}

func TestWhatExistsAlready(t *testing.T) {
	for name, c := range map[string]struct {
		secret         *corev1.Secret
		password, want string
	}{
		"a foreign Secret":         {&corev1.Secret{}, "", reasonForeign},
		"another cluster's Secret": {secretWith("other/alice", "old"), "", reasonForeign},
		"a foreign user":           {nil, "old", reasonExists},
		"a line end":               {secretWith("main/alice", "old\n"), "old", reasonPassword},
		"a user and its Secret":    {secretWith("main/alice", "old"), "old", entity.ReasonReconciled},
	} {
		w := newWorld()
		w.secret, w.password = c.secret, c.password
		err := w.apply("a", 0)
		if reasonOf(err) != c.want || w.password != c.password || (err != nil && (w.writes > 0 || w.stored.HasAdopted())) {
			t.Errorf("%s: %v, with %d writes and the password %q", name, err, w.writes, w.password)
		}
	}
}

func TestForeignSecretDelaysNoRevocation(t *testing.T) {
	w, foreign := newWorld(), &corev1.Secret{}
	if err := w.apply("a", 0); err != nil {
		t.Fatal(err)
	}
	w.secret = foreign
	if err := w.apply("", 0); reasonOf(err) != reasonForeign || len(w.acls) != 1 {
		t.Errorf("got %v and %v", err, w.acls)
	}
	if err := w.syncer().cleanup(t.Context()); err != nil || w.secret != foreign {
		t.Errorf("got %v and %v", err, w.secret)
	}
}

// A prune of the cluster and its user keeps the Secret and the volumes, and loses the status.
func TestPrunedAfterEachWrite(t *testing.T) {
	for killAt, wasKilled := 1, true; wasKilled; killAt++ {
		w := newWorld()
		w.killAt = killAt
		wasKilled = w.apply("a A", 5) != nil || w.apply("b B", 0) != nil
		w.killAt, w.stored = 0, alice()
		if err := w.apply("c", 0); err != nil || !maps.Equal(w.acls, aclsOf("c foreign")) || len(w.quotas) != 1 {
			t.Fatalf("killed after write %d: %v, %v, %v", killAt, err, w.acls, w.quotas)
		}
		w.acls, w.stored = aclsOf("b c"), alice()
		if err := w.apply("c", 0); err != nil || len(w.acls) != 2 {
			t.Fatalf("killed after write %d: a right that was granted again by hand is gone: %v", killAt, err)
		}
	}
}

func TestInvalidRecordAdoptsNothing(t *testing.T) {
	w := newWorld()
	w.secret = secretWith("main/alice", "old")
	w.secret.Annotations[recordAnnotation] = "{"
	if err := w.apply("a", 0); reasonOf(err) != reasonRecord || w.writes > 0 || w.stored.HasAdopted() {
		t.Errorf("got %v after %d writes", err, w.writes)
	}
}

func TestOversizedRecordIsReported(t *testing.T) {
	w := newWorld()
	err := w.apply(strings.Repeat("a", maxRecordBytes), 0)
	if text := describe(w.stored, observed{}); err != nil || len(w.secret.Annotations) != 1 || !strings.Contains(text, "too large") {
		t.Errorf("got %v and %q", err, text)
	}
}
