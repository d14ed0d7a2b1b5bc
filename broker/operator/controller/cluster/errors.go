package cluster

import (
	"errors"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// errOutdated means that something has changed since the pass observed it. The next pass decides again.
var errOutdated = errors.New("the observation is out of date")

func isOutdated(err error) bool { return errors.Is(err, errOutdated) }

// outdatedIfChanged is for the result of a write whose precondition is an observed object.
func outdatedIfChanged(err error) error {
	if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
		return fmt.Errorf("%w: %w", errOutdated, err)
	}
	return err
}

// obstacle is a failure with the reason and the sentence for a condition.
type obstacle struct {
	reason, message string
	passing         bool // It is expected to go away without the user.
}

func (o *obstacle) Error() string { return o.message }

func blockedBy(reason, format string, args ...any) *obstacle {
	return &obstacle{reason: reason, message: fmt.Sprintf(format, args...)}
}

func waitingFor(reason, format string, args ...any) *obstacle {
	return &obstacle{reason: reason, message: fmt.Sprintf(format, args...), passing: true}
}

// cannot makes a sentence of an error, unless it is nil, outdated or an obstacle already.
func cannot(err error, reason, format string, args ...any) error {
	if _, explained := errors.AsType[*obstacle](err); err == nil || explained || isOutdated(err) {
		return err
	}
	return blockedBy(reason, "The operator cannot %s: %s", fmt.Sprintf(format, args...), steady(err.Error()))
}

func obstacleOf(err error) *obstacle {
	if known, ok := errors.AsType[*obstacle](err); ok {
		return known
	}
	return blockedBy("RequestFailed", "A request of the operator has failed: %s", steady(err.Error()))
}

func failures(results ...error) []error {
	return slices.DeleteFunc(results, func(err error) bool { return err == nil })
}
