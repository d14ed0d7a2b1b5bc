package entity

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/kafka"
)

func TestOlderResourceWins(t *testing.T) {
	topic := func(name string, created int64, id string) Resource {
		r := &v1alpha1.FluxmqTopic{}
		r.Name, r.CreationTimestamp, r.Status.TopicID = name, metav1.Unix(created, 0), id
		return r
	}
	for name, c := range map[string]struct{ winner, loser Resource }{
		"older":           {topic("b", 1, ""), topic("a", 2, "id")},
		"tie, has acted":  {topic("b", 1, "id"), topic("a", 1, "")},
		"tie, first name": {topic("a", 1, ""), topic("b", 1, "")},
	} {
		if conflict(c.winner, []Resource{c.loser}) != nil || conflict(c.loser, []Resource{c.winner}) == nil {
			t.Errorf("%s: %s is not the only winner", name, c.winner.GetName())
		}
	}
}

func TestCondition(t *testing.T) {
	response := func(e *kerr.Error) error { return fmt.Errorf("cannot: %w", kafka.ErrorOf(e.Code, new("why"))) }
	for want, err := range map[string]error{
		"True Reconciled fine":                                 nil,
		"False Conflict why":                                   Problemf(ReasonConflict, "why"),
		"Unknown ClusterPaused why":                            Problemf(ReasonClusterPaused, "why"),
		"False PolicyViolation cannot: POLICY_VIOLATION: why":  response(kerr.PolicyViolation),
		"False Refused cannot: INVALID_CONFIG: why":            response(kerr.InvalidConfig),
		"Unknown RequestFailed cannot: REQUEST_TIMED_OUT: why": response(kerr.RequestTimedOut),
		"Unknown RequestFailed The cluster does not respond.":  &net.OpError{Err: errors.New("port 4711")},
	} {
		c := Condition("fine", err)
		if got := fmt.Sprintf("%s %s %s", c.Status, c.Reason, c.Message); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	long := Condition("", errors.New(strings.Repeat("€", maxMessageBytes))).Message
	if len(long) > maxMessageBytes || !utf8.ValidString(long) {
		t.Errorf("the API server would refuse or change %q", long)
	}
}

func TestProgress(t *testing.T) {
	var conditions []metav1.Condition
	for _, c := range []struct {
		err  error
		age  time.Duration
		want string
	}{
		{Problemf(ReasonClusterNotFound, "why"), 0, "Reconciling"},
		{Problemf(ReasonClusterNotFound, "why"), time.Hour, "Stalled"},
		{Problemf(ReasonClusterForming, "why"), time.Hour, "Reconciling"},
		{Problemf(ReasonMirror, "why"), time.Hour, "Reconciling"},
		{Problemf(ReasonRefused, "why"), 0, "Stalled"},
		{nil, 0, ""},
	} {
		ready, got := Condition("", c.err), ""
		setProgress(&conditions, ready, c.age)
		for _, found := range conditions {
			got += found.Type
		}
		if got != c.want {
			t.Errorf("%s after %s: got %q, want %q", ready.Reason, c.age, got, c.want)
		}
	}
}
