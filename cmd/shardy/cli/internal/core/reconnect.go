package core

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"connectrpc.com/connect"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// These constants control the retries after a lost connection.
const (
	initialBackoff    = 100 * time.Millisecond
	maxBackoff        = 5 * time.Second
	outageReportDelay = 2 * time.Second // Shorter outages are not reported to the user.
	reconnectTimeout  = 10 * time.Minute
)

// streamIdleTimeout is how long a stream may be silent before the client tries another address. It
// applies only if there are several addresses. A healthy orchestrator sends a message every 15
// seconds.
const streamIdleTimeout = 50 * time.Second

// ReceiveWithRetry is like [Receive] but reopens the stream when its connection fails, at the next
// address if there are several. Each call of open must request the data that is still missing. If
// no orchestrator has responded to this client yet, ReceiveWithRetry tries each address once and
// does not wait.
func ReceiveWithRetry[T any](
	ctx context.Context, a *App, api *Client, open func(context.Context) (*connect.ServerStreamForClient[T], error), do func(*T) (stop bool, err error),
) error {
	return receiveWithRetry(ctx, a, api, open, func(*T) bool { return true }, do)
}

// receiveWithRetry implements [ReceiveWithRetry]. isProgress is called before do, and reports whether
// a message ends an outage. Other messages end it only if their stream has lasted for [maxBackoff], as
// it has at a heartbeat, because a stream may send them and then fail at every attempt.
func receiveWithRetry[T any](
	ctx context.Context, a *App, api *Client, open func(context.Context) (*connect.ServerStreamForClient[T], error),
	isProgress func(*T) bool, do func(*T) (stop bool, err error),
) error {
	var outage Outage
	var failures allFailedError
	for {
		at, opened := api.Addresses.current(), time.Now()
		streamCtx, watchdog := withIdleWatchdog(ctx, len(api.Addresses.all) > 1)
		var handlerErr error // error returned by do, which is never retried
		stream, err := open(streamCtx)
		err = Receive(stream, err, func(m *T) (bool, error) {
			watchdog.Stop() // The time spent in do does not count as silence.
			api.answered.Store(true)
			if isProgress(m) || time.Since(opened) > maxBackoff {
				outage.Reset(a)
				failures = allFailedError{}
			}
			var stop bool
			stop, handlerErr = do(m)
			watchdog.start()
			return stop, handlerErr
		})
		err = mapClosedConnection(ctx, watchdog.end(err))
		if err == nil || Reason(err) != "" && !IsConnectionError(err) { // The orchestrator has answered.
			outage.Reset(a)
		}
		if err == nil || handlerErr != nil || ctx.Err() != nil || !IsConnectionError(err) {
			return err
		}
		api.Addresses.advance(at)
		failures.add(api.Addresses.all[at], err)
		_, allTried := errors.AsType[*allFailedError](err) // A unary call inside open has already tried every address.
		if !allTried && len(failures.errs) < len(api.Addresses.all) {
			continue
		}
		if !allTried && len(api.Addresses.all) > 1 {
			err = &allFailedError{failures.addresses, failures.errs}
		}
		failures = allFailedError{}
		workStatus := ""
		if api.submitted.Load() {
			workStatus = "the submitted work continues, "
		}
		if !api.answered.Load() || !outage.Wait(ctx, a, workStatus, err) {
			return err
		}
	}
}

// idleWatchdog cancels a stream that has been silent for [streamIdleTimeout].
type idleWatchdog struct {
	*time.Timer
	enabled bool
	ctx     context.Context
	cancel  context.CancelCauseFunc
}

func withIdleWatchdog(ctx context.Context, enabled bool) (context.Context, *idleWatchdog) {
	w := &idleWatchdog{enabled: enabled}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.Timer = time.AfterFunc(streamIdleTimeout, func() { w.cancel(errNoResponse) })
	if !enabled {
		w.Stop()
	}
	return w.ctx, w
}

func (w *idleWatchdog) start() {
	if w.enabled {
		w.Reset(streamIdleTimeout)
	}
}

// end stops the watchdog and releases its context. If the watchdog cancelled the stream, end
// replaces err with an Unavailable error that says so.
func (w *idleWatchdog) end(err error) error {
	w.Stop()
	defer w.cancel(nil)
	if err != nil && context.Cause(w.ctx) == errNoResponse {
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf("%w for %s", errNoResponse, streamIdleTimeout))
	}
	return err
}

// IsConnectionError reports whether err is a transport failure or a temporary server condition, so
// that a retry may succeed. Where the code alone is ambiguous, it relies on error details: errors
// from the orchestrator have them, and transport errors do not.
func IsConnectionError(err error) bool {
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

// An Outage tracks the backoff while a connection is down. The zero value means that the connection
// is up.
type Outage struct {
	since    time.Time
	backoff  time.Duration
	reported bool
}

// Wait sleeps for an exponentially growing backoff and reports whether the caller should retry. It
// returns false when ctx ends or the outage has lasted for [reconnectTimeout]. Once per outage,
// after [outageReportDelay], it prints a message that includes workStatus and err, unless a
// concurrent call of the command has done so.
func (o *Outage) Wait(ctx context.Context, a *App, workStatus string, err error) bool {
	if o.since.IsZero() {
		o.since, o.backoff = time.Now(), initialBackoff
	}
	elapsed := time.Since(o.since)
	if elapsed > reconnectTimeout {
		return false
	}
	if elapsed > outageReportDelay && !o.reported {
		o.reported = true
		if a.outages.Add(1) == 1 {
			a.Logf("lost the connection to the orchestrator; %sretrying for up to %s: %s", workStatus, reconnectTimeout, err)
		}
	}
	if ctxtime.Sleep(ctx, o.backoff) != nil {
		return false
	}
	o.backoff = min(2*o.backoff, maxBackoff)
	return true
}

// Reset ends the outage. If Wait reported the outage to the user, Reset reports the recovery.
func (o *Outage) Reset(a *App) {
	if o.reported && a.outages.Add(-1) == 0 {
		a.Logf("reconnected after %s", time.Since(o.since).Round(time.Second))
	}
	*o = Outage{}
}

// Download writes the content that a stream carries to a writer and returns its size. data extracts
// the bytes from a message. A reopened stream may repeat bytes that were already written, and
// Download skips those, which is correct because the content is immutable. A reopened stream starts
// at offset 0 unless its messages declare an offset with GetAt.
func Download[T any](
	ctx context.Context, a *App, api *Client, to io.Writer, open func(context.Context) (*connect.ServerStreamForClient[T], error), data func(*T) []byte,
) (size uint64, err error) {
	var offset uint64 // position of the current stream in the content
	var fresh []byte  // the bytes of the current message that have not been written before
	err = receiveWithRetry(ctx, a, api, func(ctx context.Context) (*connect.ServerStreamForClient[T], error) {
		offset = 0
		return open(ctx)
	}, func(m *T) (progress bool) {
		part := data(m)
		if x, ok := any(m).(interface{ GetAt() uint64 }); ok {
			offset = max(offset, x.GetAt())
		}
		fresh = part[min(size-offset, uint64(len(part))):]
		offset += uint64(len(part))
		return len(fresh) > 0
	}, func(*T) (bool, error) {
		if len(fresh) == 0 {
			return false, nil
		}
		size += uint64(len(fresh))
		return false, WriteAll(to, fresh)
	})
	return size, err
}

// WatchAll calls do with the updates of all jobs from now on. After a reconnection it resumes from
// the last log position that it received. An older orchestrator does not report positions, in which
// case the watch restarts.
func (a *App) WatchAll(ctx context.Context, api *Client, do func(*operatorv1.WatchJobsResponse) (stop bool, err error)) error {
	var after *uint64
	return ReceiveWithRetry(ctx, a, api, func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.WatchJobsResponse], error) {
		if after == nil {
			status, err := api.GetStatus(ctx, &operatorv1.GetStatusRequest{})
			if err != nil {
				return nil, err
			}
			after = &status.Head
		}
		return api.WatchJobs(ctx, &operatorv1.WatchJobsRequest{After: after})
	}, func(res *operatorv1.WatchJobsResponse) (bool, error) {
		stop, err := do(res)
		if res.Position != 0 {
			after = &res.Position
		}
		return stop, err
	})
}
