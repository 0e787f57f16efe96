package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/proto"
)

// ErrUnavailable matches the errors for an orchestrator that could not be reached, for a connection
// that was lost during a call, and for an outage that has outlasted a call's retries.
var ErrUnavailable = errors.New("the orchestrator is unavailable")

// unavailableError makes an error match [ErrUnavailable], whatever its Connect code is.
type unavailableError struct{ error }

func (e unavailableError) Is(target error) bool { return target == ErrUnavailable }

func (e unavailableError) Unwrap() error { return e.error }

func unavailablef(format string, args ...any) error {
	return unavailableError{fmt.Errorf(format, args...)}
}

// Reason returns the typed reason that the orchestrator gave for err, such as JOB_DECIDED, or "".
func Reason(err error) string { return detail[*errdetails.ErrorInfo](err).GetReason() }

// detail returns the detail of type T that the server attached to err, or nil.
func detail[T proto.Message](err error) (none T) {
	e, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return none
	}
	for _, d := range e.Details() {
		if v, err := d.Value(); err == nil {
			if found, ok := v.(T); ok {
				return found
			}
		}
	}
	return none
}

// isConnectionError reports whether err is a transport failure or a temporary server condition, so
// that a retry may succeed. Where the code alone is ambiguous, it relies on error details: errors
// from the orchestrator have them, and transport errors do not.
func isConnectionError(err error) bool {
	e, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return false
	}
	switch e.Code() {
	case connect.CodeUnavailable:
		return true
	// If it comes from the orchestrator, this code means a rate limit or a watch that fell behind.
	case connect.CodeResourceExhausted:
		return len(e.Details()) > 0
	case connect.CodeUnknown, connect.CodeInternal, connect.CodeInvalidArgument:
		return len(e.Details()) == 0
	}
	return false
}

// These are the reasons of transient errors.
const (
	reasonLogUnavailable = "LOG_UNAVAILABLE"
	reasonTimeout        = "TIMEOUT"
	reasonShardMoving    = "SHARD_MOVING"
	reasonErasing        = "ERASING"
)

// isTransient reports whether an orchestrator is running, but has said that it cannot serve the call for a
// reason that normally lasts only seconds. After a failover, it is enough that one orchestrator has said so.
// An orchestrator that was left after [failoverTimeout] counts too, because it waits longer than that for its log.
func isTransient(err error) bool {
	if all, ok := errors.AsType[*allFailedError](err); ok {
		return slices.ContainsFunc(all.errs, isTransient)
	}
	reason := Reason(err)
	return reason == reasonLogUnavailable || reason == reasonTimeout || reason == reasonShardMoving || reason == reasonErasing ||
		errors.Is(err, errFailoverTimeout)
}

// isOverload reports whether an orchestrator has refused a call because it receives too many.
func isOverload(err error) bool {
	reason := Reason(err)
	return reason == "RATE" || reason == "BUSY" || reason == "STREAMS"
}

func unavailableBecause(reason string, cause error) error {
	return withReason(connect.CodeUnavailable, reason, cause)
}

// withReason returns an error in the form that the orchestrator sends.
func withReason(code connect.Code, reason string, cause error) error {
	err := connect.NewError(code, cause)
	if d, derr := connect.NewErrorDetail(&errdetails.ErrorInfo{Reason: reason}); derr == nil {
		err.AddDetail(d)
	}
	return err
}

// deadlineSlack is how much earlier than the client an orchestrator may see a call's deadline pass.
const deadlineSlack = 50 * time.Millisecond

// mapForeignTimeout returns an Unavailable error for a timeout that is not the deadline of ctx. Earlier
// releases of the orchestrator, and the transport, report their own timeouts as DeadlineExceeded.
func mapForeignTimeout(ctx context.Context, err error) error {
	e, ok := errors.AsType[*connect.Error](err)
	if !ok || e.Code() != connect.CodeDeadlineExceeded {
		return err
	}
	if end, ok := ctx.Deadline(); ok && time.Until(end) < deadlineSlack {
		<-ctx.Done()
	}
	switch {
	case ctx.Err() != nil:
		return err
	case connect.IsWireError(e):
		return unavailableBecause(reasonTimeout, fmt.Errorf("a call timed out inside the orchestrator: %s", e.Message()))
	}
	return connect.NewError(connect.CodeUnavailable, e.Unwrap())
}

// mapClosedConnection returns an Unavailable error if the connection was closed during a request.
// Connect reports that case as a cancellation, so ctx is needed to distinguish it from a request
// that the caller cancelled.
func mapClosedConnection(ctx context.Context, err error) error {
	if e, ok := errors.AsType[*connect.Error](err); ok && e.Code() == connect.CodeCanceled && len(e.Details()) == 0 && ctx.Err() == nil {
		return connect.NewError(connect.CodeUnavailable, errors.New("the connection was closed"))
	}
	return err
}

// explainStreamError replaces a bare EOF error in the middle of a stream with a message that names
// the lost connection.
func explainStreamError(err error) error {
	if e, ok := errors.AsType[*connect.Error](err); ok && len(e.Details()) == 0 && strings.Contains(e.Message(), "EOF") {
		return unavailablef("lost the connection to the orchestrator: %w", err)
	}
	return err
}

// explainUnreachable adds the address to err if no orchestrator has answered there.
func explainUnreachable(address string, err error) error {
	if e, ok := errors.AsType[*connect.Error](err); ok && e.Code() == connect.CodeUnavailable && len(e.Details()) == 0 {
		return unavailablef("cannot reach an orchestrator at %s: %w", address, err)
	}
	return err
}

// allFailedError lists the error of each address after all of them have failed.
type allFailedError struct {
	addresses []string
	errs      []error
}

func (u *allFailedError) add(at string, err error) {
	u.addresses, u.errs = append(u.addresses, at), append(u.errs, err)
}

func (u *allFailedError) Error() string {
	all := make([]string, len(u.errs))
	for i, err := range u.errs {
		all[i] = u.addresses[i] + ": " + err.Error()
	}
	return "no orchestrator is available: " + strings.Join(all, "; ")
}

func (u *allFailedError) Unwrap() []error { return u.errs }

func (u *allFailedError) Is(target error) bool {
	return target == ErrUnavailable && connect.CodeOf(u) == connect.CodeUnavailable
}
