package core

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"connectrpc.com/connect"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// How a stream is taken up again after its connection broke.
const (
	initialBackoff    = 100 * time.Millisecond
	maxBackoff        = 5 * time.Second
	outageReportDelay = 2 * time.Second // what is mended by then is not worth a line
	reconnectTimeout  = 10 * time.Minute
)

// silence is how long a stream may say nothing when others could go on with it: a living orchestrator says something every
// 15 seconds.
const streamIdleTimeout = 50 * time.Second

// lasting receives a stream to its end, as receive does, and opens it anew where its connection breaks, at the next address
// if there are several: open asks for what is still missing. An orchestrator is not waited for when none has ever answered.
func ReceiveWithRetry[T any](
	ctx context.Context, a *App, api *Client, open func(context.Context) (*connect.ServerStreamForClient[T], error), do func(*T) (stop bool, err error),
) error {
	var outage Outage
	var failures allFailedError
	for {
		at := api.Addresses.current()
		streamCtx, watchdog := withIdleWatchdog(ctx, len(api.Addresses.all) > 1)
		var handlerErr error // of do: no connection is to blame
		stream, err := open(streamCtx)
		err = Receive(stream, err, func(m *T) (bool, error) {
			watchdog.Stop() // do may take any time
			api.answered.Store(true)
			outage.Reset(a)
			failures = allFailedError{}
			var stop bool
			stop, handlerErr = do(m)
			watchdog.start()
			return stop, handlerErr
		})
		err = mapClosedConnection(ctx, watchdog.end(err))
		if err == nil || handlerErr != nil || ctx.Err() != nil || !IsConnectionError(err) {
			return err
		}
		api.Addresses.advance(at)
		failures.add(api.Addresses.all[at], err)
		_, allTried := errors.AsType[*allFailedError](err) // the call that came before the stream has asked them
		if !allTried && len(failures.errs) < len(api.Addresses.all) {
			continue
		}
		if !allTried && len(api.Addresses.all) > 1 {
			err = &allFailedError{failures.addresses, failures.errs}
		}
		failures = allFailedError{}
		workStatus := ""
		if api.submitted.Load() {
			workStatus = "the work goes on, "
		}
		if !api.answered.Load() || !outage.Wait(ctx, a, workStatus, err) {
			return err
		}
	}
}

// quiet ends a stream that says nothing for too long.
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

// end frees what the stream held, and says of its error when silence was the cause.
func (w *idleWatchdog) end(err error) error {
	w.Stop()
	defer w.cancel(nil)
	if err != nil && context.Cause(w.ctx) == errNoResponse {
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf("%w for %s", errNoResponse, streamIdleTimeout))
	}
	return err
}

// broke reports whether an error is the connection's, or one of a server that will be back: its refusals have details,
// those of the way to it have none.
func IsConnectionError(err error) bool {
	e, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return false
	}
	switch e.Code() {
	case connect.CodeUnavailable:
		return true
	case connect.CodeResourceExhausted: // too many requests, or a watcher that was too slow
		return len(e.Details()) > 0
	case connect.CodeUnknown, connect.CodeInternal, connect.CodeInvalidArgument:
		return len(e.Details()) == 0
	}
	return false
}

// outage is the time since a connection broke. The zero value: it stands.
type Outage struct {
	since    time.Time
	backoff  time.Duration
	reported bool
}

// wait reports whether to try again, after a pause that grows. Meanwhile tells the user the state of the work.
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
		a.Logf("the connection to the orchestrator broke; %strying again for %s: %s", workStatus, reconnectTimeout, err)
	}
	select {
	case <-time.After(o.backoff):
	case <-ctx.Done():
		return false
	}
	o.backoff = min(2*o.backoff, maxBackoff)
	return true
}

func (o *Outage) Reset(a *App) {
	if o.reported {
		a.Logf("connected again after %s", time.Since(o.since).Round(time.Second))
	}
	*o = Outage{}
}

// fetch writes the content that a stream carries and returns its size. After a break it passes over what it has, unless the stream
// says that it begins there: the content of a name never changes.
func Download[T any](
	ctx context.Context, a *App, api *Client, to io.Writer, open func(context.Context) (*connect.ServerStreamForClient[T], error), data func(*T) []byte,
) (size uint64, err error) {
	var offset uint64 // of this connection's
	err = ReceiveWithRetry(ctx, a, api, func(ctx context.Context) (*connect.ServerStreamForClient[T], error) {
		offset = 0
		return open(ctx)
	}, func(m *T) (bool, error) {
		part := data(m)
		if x, ok := any(m).(interface{ GetAt() uint64 }); ok {
			offset = max(offset, x.GetAt())
		}
		known := min(size-offset, uint64(len(part)))
		offset += uint64(len(part))
		if part = part[known:]; len(part) == 0 {
			return false, nil
		}
		size += uint64(len(part))
		return false, WriteAll(to, part)
	})
	return size, err
}

// watchAll receives the news of every job from now on, and after a break from where it was. An orchestrator of before does
// not say where that is: then its watch begins anew.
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
