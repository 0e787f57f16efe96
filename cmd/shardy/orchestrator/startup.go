package orchestrator

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// maxStartAttempts limits the attempts of one step of the start. A remote log reports every failure that it does not know
// as an outage, and such a failure may be permanent.
const maxStartAttempts = 8

// retryStart repeats a step of the start that has found the log unavailable. A call to a remote log can time out at any
// moment: during an election, or because this process was paused. A running process survives that, and so must one that
// starts. An unavailable blob store is reported at once, because at the start it usually means a wrong setting.
func retryStart(ctx context.Context, log *slog.Logger, step func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		err := step(ctx)
		outage := errors.Is(err, events.ErrUnavailable) && !errors.Is(err, blobs.ErrUnavailable)
		if !outage || attempt == maxStartAttempts {
			return err
		}
		log.Warn("the event log was unavailable during the start; trying again", "error", err)
		if err := ctxtime.Sleep(ctx, ctxtime.Backoff(100*time.Millisecond, 5*time.Second, attempt)); err != nil {
			return err
		}
	}
}
