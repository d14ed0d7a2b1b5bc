package kafka

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Error is an error code in a response, with the broker's own explanation.
type Error struct {
	Code    *kerr.Error
	Message string
}

func (e *Error) Error() string { return e.Code.Message + ": " + e.Message }
func (e *Error) Unwrap() error { return e.Code }

// ErrorOf returns nil for the code 0, and otherwise an *Error.
func ErrorOf(code int16, message *string) error {
	known := kerr.TypedErrorForCode(code)
	if known == nil {
		return nil
	}
	if message == nil || *message == "" {
		return &Error{known, known.Description}
	}
	return &Error{known, *message}
}

// IsRefusal reports whether the cluster has rejected a request for what it asks. After any other error, a change may
// or may not have been applied.
func IsRefusal(err error) bool {
	response, ok := errors.AsType[*Error](err)
	return ok && !response.Code.Retriable && response.Code != kerr.UnknownServerError
}

// Only returns the result of a request that had one item.
func Only[T any](results []T) (T, error) {
	if len(results) != 1 {
		var none T
		return none, fmt.Errorf("the response has %d results for one item", len(results))
	}
	return results[0], nil
}
