package client

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

const (
	// maxFirstAttempt is how much of a call's first attempt counts towards [retryTimeout]. An orchestrator
	// waits about this long for its log, so the rest of the time was spent on the transfer.
	maxFirstAttempt = 10 * time.Second
	// maxQuickRequest is the size in bytes up to which sending a request takes little time on any link.
	maxQuickRequest = 1 << 20
)

// A failureObserver receives the error of each address at which a call has failed and may be repeated. It
// reports whether the next address should be tried.
type failureObserver func(error) bool

// retriedKey is the context key for the failureObserver of a caller that retries a call, and reports the
// outage, itself.
type retriedKey struct{}

func withOwnRetries(ctx context.Context, observe failureObserver) context.Context {
	return context.WithValue(ctx, retriedKey{}, observe)
}

// retryTransient adds failover to a unary call, and repeats it for up to [retryTimeout] while it fails with a
// transient error. A call that is not safe to repeat is repeated only if it certainly had no effect.
func (f failover) retryTransient(attempt connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		if observe, ok := ctx.Value(retriedKey{}).(failureObserver); ok {
			return f.wrap(attempt, observe)(ctx, req)
		}
		var o outage
		c, began := f.Client, time.Now()
		defer o.abandon(c)
		next := f.wrap(attempt, func(err error) bool { return o.addressFailed(c, transientRetries(retryTimeout), "", began, err) })
		res, err := next(ctx, req)
		for isTransient(err) {
			if !isIdempotent(req) && !wasNotExecuted(err) {
				return nil, err
			}
			pause, ok := o.backOff(c, transientRetries(retryTimeout), "", err)
			if ok && ctxtime.Sleep(ctx, pause) != nil {
				return nil, interruptedRetry(ctx, err)
			}
			last, end := err, o.since.Add(retryTimeout)
			if ok = ok && time.Now().Before(end); ok {
				res, err = callBefore(ctx, end, next, req)
			}
			if !ok || err == errNoResponse {
				return nil, unavailablef("the orchestrator is still unavailable after %s: %w", retryTimeout, last)
			}
		}
		if endsOutage(err) && ctx.Err() == nil {
			o.reset(c)
		}
		return res, err
	}
}

// callBefore ends a call with errNoResponse at the given time, unless the call may be slow on a healthy
// orchestrator. It sets no deadline, which the orchestrator would receive and report as an error of its own.
func callBefore(ctx context.Context, end time.Time, next connect.UnaryFunc, req connect.AnyRequest) (connect.AnyResponse, error) {
	if m, _ := req.Any().(proto.Message); !expectsQuickResponse(req) || proto.Size(m) > maxQuickRequest {
		return next(ctx, req)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer time.AfterFunc(time.Until(end), func() { cancel(errNoResponse) }).Stop()
	res, err := next(ctx, req)
	if err != nil && context.Cause(ctx) == errNoResponse {
		return nil, errNoResponse
	}
	return res, err
}

// interruptedRetry returns the error for a call whose context has ended while it waited to be retried after
// err. Only a lost connection says more than the context's error does.
func interruptedRetry(ctx context.Context, err error) error {
	switch {
	case !isTransient(err) && !isOverload(err):
		return err
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return connect.NewError(connect.CodeDeadlineExceeded, ctx.Err())
	}
	return connect.NewError(connect.CodeCanceled, ctx.Err())
}
