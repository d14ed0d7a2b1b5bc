package entity

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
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

// A network error names another address or port each time, so its text would rewrite every status at every retry.
func stableText(err error) string {
	_, isNetwork := errors.AsType[net.Error](err)
	if isNetwork || errors.Is(err, io.EOF) || errors.Is(err, context.DeadlineExceeded) {
		return "The cluster does not respond. The operator keeps trying, and its log has the error."
	}
	return err.Error()
}
