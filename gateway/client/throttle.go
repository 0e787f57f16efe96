package client

import (
	"context"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

const (
	// maxThrottlePause is short enough that a client uses the whole rate: an orchestrator saves up the unused
	// requests of at least that time.
	maxThrottlePause = time.Second
	// maxRequestedPause limits the pause that an orchestrator can ask for.
	maxRequestedPause = 30 * time.Second
	throttleTimeout   = 10 * time.Minute
)

// A throttle spaces the attempts of one call that is refused because there are too many. That is not an outage: the
// orchestrator is healthy, and the client's other calls continue.
type throttle struct {
	since time.Time
	pause time.Duration
}

// wait returns nil when a call that was refused with err should be repeated, and otherwise the call's error.
func (t *throttle) wait(ctx context.Context, c *Client, err error) error {
	if t.since.IsZero() {
		t.since = time.Now()
	}
	if time.Since(t.since) >= throttleTimeout {
		return err
	}
	if !c.throttled.Swap(true) {
		c.notify("the orchestrator limits requests, so they are sent more slowly: " + err.Error())
	}
	t.pause = min(2*max(t.pause, initialBackoff), maxThrottlePause)
	requested := min(detail[*errdetails.RetryInfo](err).GetRetryDelay().AsDuration(), maxRequestedPause)
	if ctxtime.Sleep(ctx, max(t.pause, requested)) != nil {
		return interruptedRetry(ctx, err)
	}
	return nil
}

// callThrottled is like [callAddress], but waits while the orchestrator receives too many calls.
func (f failover) callThrottled(
	ctx context.Context, index int, limited bool, next connect.UnaryFunc, req connect.AnyRequest,
) (connect.AnyResponse, error) {
	var t throttle
	for {
		res, err := callAddress(ctx, index, limited, next, req)
		if !isOverload(err) || !isIdempotent(req) && !wasNotExecuted(err) {
			return res, err
		}
		if err := t.wait(ctx, f.Client, err); err != nil {
			return nil, err
		}
	}
}
