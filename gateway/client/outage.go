package client

import (
	"context"
	"fmt"
	"time"

	"connectrpc.com/connect"
)

// These constants control the retries during an outage.
const (
	initialBackoff = 100 * time.Millisecond
	maxBackoff     = 5 * time.Second
	// maxTransientBackoff is short because work should resume as soon as the event log has a leader again.
	maxTransientBackoff = 200 * time.Millisecond
	outageReportDelay   = 2 * time.Second // A connection that is down for less is not reported to the user.
	retryTimeout        = 30 * time.Second
	reconnectTimeout    = 10 * time.Minute
)

// A retryPolicy describes the retries after one kind of error. The zero value allows none.
type retryPolicy struct {
	timeout, maxBackoff, reportDelay time.Duration
	began, ended                     string // the beginnings of the messages for the user
}

var reconnects = retryPolicy{reconnectTimeout, maxBackoff, outageReportDelay, "lost the connection to the orchestrator", "reconnected"}

func transientRetries(timeout time.Duration) retryPolicy {
	return retryPolicy{timeout, maxTransientBackoff, 0, "the orchestrator is temporarily unavailable", "the orchestrator is available again"}
}

// transferRetries returns the policy for a stream or an upload that has failed with err.
func (c *Client) transferRetries(err error) retryPolicy {
	switch {
	case isTransient(err) && c.served.Load():
		return transientRetries(reconnectTimeout)
	case isTransient(err):
		return transientRetries(retryTimeout)
	case isOverload(err): // A throttle has already waited for it.
	case isConnectionError(err) && c.answered.Load():
		return reconnects
	}
	return retryPolicy{}
}

// An outage tracks the backoff while calls fail. The zero value means that they succeed.
type outage struct {
	since    time.Time
	backoff  time.Duration
	retryAt  time.Time // the end of the current pause
	reported bool
	ended    string // from the policy under which the outage was reported
}

// backOff returns the pause before the next attempt, which grows exponentially, or false if the outage has
// lasted for the policy's timeout. Once per outage, it sends a notice that includes workStatus and err,
// unless a concurrent call of the client has done so.
func (o *outage) backOff(c *Client, p retryPolicy, workStatus string, err error) (time.Duration, bool) {
	if p.timeout == 0 {
		return 0, false
	}
	if o.since.IsZero() {
		o.since = time.Now()
	}
	elapsed := time.Since(o.since)
	if elapsed >= p.timeout {
		return 0, false
	}
	if elapsed >= p.reportDelay {
		o.report(c, p, workStatus, err)
	}
	// Concurrent uploads fail together. They share one pause, which would otherwise double for each of them.
	if rest := time.Until(o.retryAt); rest > 0 {
		return rest, true
	}
	o.backoff = min(max(2*o.backoff, initialBackoff), p.maxBackoff)
	o.retryAt = time.Now().Add(o.backoff)
	return o.backoff, true
}

func (o *outage) report(c *Client, p retryPolicy, workStatus string, err error) {
	if o.reported {
		return
	}
	o.reported, o.ended = true, p.ended
	if c.outages.Add(1) == 1 {
		c.notify(fmt.Sprintf("%s; %sretrying for up to %s: %s", p.began, workStatus, p.timeout, err))
	}
}

// addressFailed records that an attempt, which began at the given time, has failed at one address. It
// reports whether there is time to try another. A transient error can take seconds to arrive, so that time
// counts towards the timeout, and the user is notified without waiting for the other addresses.
func (o *outage) addressFailed(c *Client, p retryPolicy, workStatus string, began time.Time, err error) bool {
	if !isTransient(err) {
		return true
	}
	if o.since.IsZero() {
		o.since = time.Now().Add(-min(time.Since(began), maxFirstAttempt))
	}
	elapsed := time.Since(o.since)
	if outageReportDelay <= elapsed && elapsed < p.timeout {
		o.report(c, p, workStatus, err)
	}
	return elapsed < p.timeout
}

// reset ends the outage. If backOff reported the outage to the user, reset reports the recovery.
func (o *outage) reset(c *Client) {
	if o.reported && c.outages.Add(-1) == 0 {
		c.notify(fmt.Sprint(o.ended, " after ", time.Since(o.since).Round(time.Second)))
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
