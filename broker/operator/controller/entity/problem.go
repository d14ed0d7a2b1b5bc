package entity

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"fluxmq.io/operator/api/v1alpha1"
	"fluxmq.io/operator/kafka"
)

// The reasons that topics and users share.
const (
	ReasonReconciled      = "Reconciled"
	ReasonClusterNotFound = "ClusterNotFound"
	ReasonClusterForming  = "ClusterForming"
	ReasonClusterPaused   = "ClusterPaused"
	ReasonConflict        = "Conflict"
	ReasonPolicyViolation = "PolicyViolation"
	ReasonRefused         = "Refused"
	ReasonRequestFailed   = "RequestFailed"
)

// The reasons of a topic that waits for a cluster link.
const (
	ReasonTopicNotFound = "TopicNotFound"
	ReasonMirror        = "Mirror"
)

// Within this time, the deployment that has created a resource may still create its cluster or prune its rival.
const deploymentTime = 30 * time.Second

// The API server refuses an event whose note is longer.
const maxMessageBytes = 1024

// Problem is an error that a quick retry would not repair.
type Problem struct{ Reason, Message string }

func (p *Problem) Error() string { return p.Message }

// isWait reports whether the cluster exists but may not be asked now.
func (p *Problem) isWait() bool {
	return p.Reason == ReasonClusterForming || p.Reason == ReasonClusterPaused
}

// Problemf returns a *Problem.
func Problemf(reason, format string, args ...any) error {
	return &Problem{reason, fmt.Sprintf(format, args...)}
}

// Condition describes the result of a pass. If the pass could not learn the state, the status is Unknown.
func Condition(success string, err error) metav1.Condition {
	c := metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse}
	problem, isProblem := errors.AsType[*Problem](err)
	switch {
	case err == nil:
		c.Status, c.Reason, c.Message = metav1.ConditionTrue, ReasonReconciled, success
	case isProblem && problem.isWait():
		c.Status, c.Reason, c.Message = metav1.ConditionUnknown, problem.Reason, problem.Message
	case isProblem:
		c.Reason, c.Message = problem.Reason, problem.Message
	case errors.Is(err, kerr.PolicyViolation):
		c.Reason, c.Message = ReasonPolicyViolation, err.Error()
	case kafka.IsRefusal(err):
		c.Reason, c.Message = ReasonRefused, err.Error()
	default:
		c.Status, c.Reason, c.Message = metav1.ConditionUnknown, ReasonRequestFailed, stableText(err)
	}
	if len(c.Message) > maxMessageBytes {
		c.Message = c.Message[:maxMessageBytes]
	}
	c.Message = strings.ToValidUTF8(c.Message, "")
	return c
}

// setProgress tells deployment tools whether to wait for a resource that is not ready, or to give up. By the convention
// of kstatus, each of the two conditions is present only while it is true.
func setProgress(conditions *[]metav1.Condition, ready metav1.Condition, age time.Duration) {
	isStalled := ready.Status == metav1.ConditionFalse
	switch ready.Reason {
	case ReasonTopicNotFound, ReasonMirror:
		isStalled = false
	case ReasonClusterNotFound, ReasonConflict:
		isStalled = age > deploymentTime
	}
	set := func(kind string, holds bool) {
		if !holds {
			meta.RemoveStatusCondition(conditions, kind)
			return
		}
		c := ready
		c.Type, c.Status = kind, metav1.ConditionTrue
		meta.SetStatusCondition(conditions, c)
	}
	set(v1alpha1.ConditionStalled, isStalled)
	set(v1alpha1.ConditionReconciling, !isStalled && ready.Status != metav1.ConditionTrue)
}

// A network error names another address or port each time, so its text would rewrite every status at every retry.
func stableText(err error) string {
	_, isNetwork := errors.AsType[net.Error](err)
	if isNetwork || errors.Is(err, io.EOF) || errors.Is(err, context.DeadlineExceeded) {
		return "The cluster does not respond. The operator keeps trying, and its log has the error."
	}
	return err.Error()
}
