package submit

import (
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/gateway/client"
)

// An ErrorKind says what the user can do about an [Error].
type ErrorKind int

const (
	// Invalid means that the request is wrong: an option, or the form of an input.
	Invalid ErrorKind = iota + 1
	// Refused means that the request is well formed, but this program or the orchestrator cannot run it.
	Refused
	// Failed means that the work was attempted, and has given no usable result.
	Failed
)

// An Error is a failure whose kind this package knows. If errors of several kinds wrap each other, the outermost counts.
// The errors of the orchestrator and of the file system are returned as they are.
type Error struct {
	Kind ErrorKind
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Usagef formats an error of the kind [Invalid].
func Usagef(format string, args ...any) error { return usage(fmt.Errorf(format, args...)) }

// Refusedf formats an error of the kind [Refused].
func Refusedf(format string, args ...any) error {
	return &Error{Kind: Refused, Err: fmt.Errorf(format, args...)}
}

// Failedf formats an error of the kind [Failed].
func Failedf(format string, args ...any) error {
	return &Error{Kind: Failed, Err: fmt.Errorf(format, args...)}
}

func usage(err error) error { return &Error{Kind: Invalid, Err: err} }

// kindOf returns 0 unless err wraps an [Error].
func kindOf(err error) ErrorKind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return 0
}

// isUnavailable reports whether err says that the orchestrator could not be reached.
func isUnavailable(err error) bool {
	return kindOf(err) == 0 && (errors.Is(err, client.ErrUnavailable) || connect.CodeOf(err) == connect.CodeUnavailable)
}

// isRefusal reports whether the same request would be refused again.
func isRefusal(err error) bool {
	switch connect.CodeOf(err) {
	case connect.CodeInvalidArgument, connect.CodeAlreadyExists, connect.CodePermissionDenied,
		connect.CodeUnauthenticated, connect.CodeFailedPrecondition, connect.CodeResourceExhausted:
		return kindOf(err) == Refused || kindOf(err) == 0 && !isUnavailable(err)
	}
	return kindOf(err) == Refused
}
