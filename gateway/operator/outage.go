package operator

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/apischema"
)

// isUnrepeatable reports whether a unary procedure appends to the log, and a client cannot repeat it safely unless it
// knows that the first call had no effect.
func isUnrepeatable(spec connect.Spec) bool {
	idempotent := spec.IdempotencyLevel != connect.IdempotencyUnknown || apischema.IdempotentProcedures(spec.Procedure)
	return !idempotent && !procedures[spec.Procedure].withoutLog
}

// notExecuted is the error for a call that was refused before it could have any effect. Its ErrorInfo tells
// the client so.
type notExecuted struct{ error }

func (e notExecuted) Unwrap() error { return e.error }

// refuseDuringOutage returns a notExecuted error for an unrepeatable call while the log is unavailable. If
// the call itself met the outage, its outcome would be unknown.
func (a *API) refuseDuringOutage(ctx context.Context, spec connect.Spec) error {
	if !isUnrepeatable(spec) {
		return nil
	}
	if _, err := a.shared.deps.Log.Head(ctx); err != nil {
		return notExecuted{err}
	}
	// The actor host refuses commands until it has noticed that the log is back.
	if err := a.ready(ctx); errors.Is(err, events.ErrUnavailable) {
		return notExecuted{err}
	}
	return nil
}

// ownDeadline returns errDeadline if err is a timeout and the request's deadline has passed. Every other
// timeout is the server's, and is reported as unavailable.
func ownDeadline(ctx context.Context, err error) error {
	if errors.Is(err, context.DeadlineExceeded) && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errDeadline
	}
	return err
}
