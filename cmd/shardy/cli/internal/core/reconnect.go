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
	firstPause = 100 * time.Millisecond
	mostPause  = 5 * time.Second
	quietly    = 2 * time.Second // what is mended by then is not worth a line
	patience   = 10 * time.Minute
)

// silence is how long a stream may say nothing when others could go on with it: a living orchestrator says something every
// 15 seconds.
const silence = 50 * time.Second

// lasting receives a stream to its end, as receive does, and opens it anew where its connection breaks, at the next address
// if there are several: open asks for what is still missing. An orchestrator is not waited for when none has ever answered.
func ReceiveWithRetry[T any](
	ctx context.Context, a *App, api *Client, open func(context.Context) (*connect.ServerStreamForClient[T], error), do func(*T) (stop bool, err error),
) error {
	var out Outage
	var missed unreached
	for {
		at := api.Addresses.inUse()
		streamed, quiet := listening(ctx, len(api.Addresses.all) > 1)
		var own error // of do: no connection is to blame
		stream, err := open(streamed)
		err = Receive(stream, err, func(m *T) (bool, error) {
			quiet.Stop() // do may take any time
			api.answered.Store(true)
			out.Reset(a)
			missed = unreached{}
			var stop bool
			stop, own = do(m)
			quiet.start()
			return stop, own
		})
		err = closed(ctx, quiet.end(err))
		if err == nil || own != nil || ctx.Err() != nil || !IsConnectionError(err) {
			return err
		}
		api.Addresses.leave(at)
		missed.add(api.Addresses.all[at], err)
		_, all := errors.AsType[*unreached](err) // the call that came before the stream has asked them
		if !all && len(missed.errs) < len(api.Addresses.all) {
			continue
		}
		if !all && len(api.Addresses.all) > 1 {
			err = &unreached{missed.at, missed.errs}
		}
		missed = unreached{}
		meanwhile := ""
		if api.submitted.Load() {
			meanwhile = "the work goes on, "
		}
		if !api.answered.Load() || !out.Wait(ctx, a, meanwhile, err) {
			return err
		}
	}
}

// quiet ends a stream that says nothing for too long.
type quiet struct {
	*time.Timer
	on     bool
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func listening(ctx context.Context, on bool) (context.Context, *quiet) {
	q := &quiet{on: on}
	q.ctx, q.cancel = context.WithCancelCause(ctx)
	q.Timer = time.AfterFunc(silence, func() { q.cancel(errSilent) })
	if !on {
		q.Stop()
	}
	return q.ctx, q
}

func (q *quiet) start() {
	if q.on {
		q.Reset(silence)
	}
}

// end frees what the stream held, and says of its error when silence was the cause.
func (q *quiet) end(err error) error {
	q.Stop()
	defer q.cancel(nil)
	if err != nil && context.Cause(q.ctx) == errSilent {
		return connect.NewError(connect.CodeUnavailable, fmt.Errorf("%w for %s", errSilent, silence))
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
	since time.Time
	pause time.Duration
	told  bool
}

// wait reports whether to try again, after a pause that grows. Meanwhile tells the user the state of the work.
func (o *Outage) Wait(ctx context.Context, a *App, meanwhile string, err error) bool {
	if o.since.IsZero() {
		o.since, o.pause = time.Now(), firstPause
	}
	away := time.Since(o.since)
	if away > patience {
		return false
	}
	if away > quietly && !o.told {
		o.told = true
		a.Logf("the connection to the orchestrator broke; %strying again for %s: %s", meanwhile, patience, err)
	}
	select {
	case <-time.After(o.pause):
	case <-ctx.Done():
		return false
	}
	o.pause = min(2*o.pause, mostPause)
	return true
}

func (o *Outage) Reset(a *App) {
	if o.told {
		a.Logf("connected again after %s", time.Since(o.since).Round(time.Second))
	}
	*o = Outage{}
}

// fetch writes the content that a stream carries and returns its size. After a break it passes over what it has, unless the stream
// says that it begins there: the content of a name never changes.
func Download[T any](
	ctx context.Context, a *App, api *Client, to io.Writer, open func(context.Context) (*connect.ServerStreamForClient[T], error), data func(*T) []byte,
) (size uint64, err error) {
	var have uint64 // of this connection's
	err = ReceiveWithRetry(ctx, a, api, func(ctx context.Context) (*connect.ServerStreamForClient[T], error) {
		have = 0
		return open(ctx)
	}, func(m *T) (bool, error) {
		part := data(m)
		if x, ok := any(m).(interface{ GetAt() uint64 }); ok {
			have = max(have, x.GetAt())
		}
		known := min(size-have, uint64(len(part)))
		have += uint64(len(part))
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
