package client

import (
	"context"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// These constants control the retries after a lost connection.
const (
	initialBackoff    = 100 * time.Millisecond
	maxBackoff        = 5 * time.Second
	outageReportDelay = 2 * time.Second // Shorter outages are not reported to the user.
	reconnectTimeout  = 10 * time.Minute
)

// An outage tracks the backoff while a connection is down. The zero value means that the connection
// is up.
type outage struct {
	since    time.Time
	backoff  time.Duration
	reported bool
}

// wait sleeps for an exponentially growing backoff and reports whether the caller should retry. It
// returns false when ctx ends or the outage has lasted for [reconnectTimeout]. Once per outage,
// after [outageReportDelay], it sends a notice that includes workStatus and err, unless a
// concurrent call of the client has done so.
func (o *outage) wait(ctx context.Context, c *Client, workStatus string, err error) bool {
	if o.since.IsZero() {
		o.since, o.backoff = time.Now(), initialBackoff
	}
	elapsed := time.Since(o.since)
	if elapsed > reconnectTimeout {
		return false
	}
	if elapsed > outageReportDelay && !o.reported {
		o.reported = true
		if c.outages.Add(1) == 1 {
			c.notify(fmt.Sprintf("lost the connection to the orchestrator; %sretrying for up to %s: %s", workStatus, reconnectTimeout, err))
		}
	}
	if ctxtime.Sleep(ctx, o.backoff) != nil {
		return false
	}
	o.backoff = min(2*o.backoff, maxBackoff)
	return true
}

// reset ends the outage. If wait reported the outage to the user, reset reports the recovery.
func (o *outage) reset(c *Client) {
	if o.reported && c.outages.Add(-1) == 0 {
		c.notify(fmt.Sprint("reconnected after ", time.Since(o.since).Round(time.Second)))
	}
	*o = outage{}
}

// abandon records that a call has given up during the outage, so that the client reports its next one. It
// keeps the start time, because other calls that share the outage must not begin their timeout again.
func (o *outage) abandon(c *Client) {
	if o.reported {
		c.outages.Add(-1)
	}
	o.reported = false
}

// endsOutage reports whether the result of a call is an orchestrator's final answer.
func endsOutage(err error) bool { return err == nil || Reason(err) != "" && !isConnectionError(err) }

// streamIdleTimeout is how long a stream may be silent before the client tries another address. It
// applies only if there are several addresses. A healthy orchestrator sends a message every 15
// seconds.
const streamIdleTimeout = 50 * time.Second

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
