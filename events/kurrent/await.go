package kurrent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/serverfeatures"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// loginWait is how long Open waits for a server to accept the credentials. A new EventStoreDB
// cluster rejects all credentials until its first leader has written the users, which takes some
// seconds, and its answer is the same as for a wrong password.
const loginWait = 30 * time.Second

// awaitServer requests the head of the log and the server's features until the server responds.
func (l *Log) awaitServer(ctx context.Context) error {
	var last error
	var giveUp time.Time // zero until the server has rejected the credentials
	for ; ; _ = ctxtime.Sleep(ctx, retryPause) {
		_, err := l.Head(ctx)
		if err == nil && !l.opts.Plain {
			l.linked, err = l.offersLink(ctx)
		}
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil && last != nil:
			return last // The last failure is more informative than the context's error.
		case errors.Is(err, errUnauthenticated):
			err = fmt.Errorf("%w; %s", err, l.leader.dialer.loginRemedy)
			switch {
			case !l.leader.dialer.logsIn || !giveUp.IsZero() && !time.Now().Before(giveUp):
				return err
			case giveUp.IsZero() && l.answersWithoutLogin(ctx):
				giveUp = time.Now() // One more attempt covers a cluster that has just written its users.
			case giveUp.IsZero():
				giveUp = loginDeadline(ctx)
				l.log.Warn("log server rejects the credentials; waiting, because a new cluster does so until it has created its users",
					"timeout", time.Until(giveUp).Round(time.Second))
			}
		case errors.Is(err, events.ErrDenied):
			return fmt.Errorf("%w (to read the whole EventStoreDB log, the user must be in the group $admins)", err)
		case !errors.Is(err, events.ErrUnavailable):
			return err
		}
		last = err
	}
}

// loginDeadline returns the end of the wait for the credentials to be accepted. A caller with a short
// deadline waits for half of its time.
func loginDeadline(ctx context.Context) time.Time {
	wait := loginWait
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}
	return time.Now().Add(wait)
}

// answersWithoutLogin reports whether the server lists its features although it has rejected the
// credentials. Shardy's log server does, and its users exist from the start. EventStoreDB rejects
// every call.
func (l *Log) answersWithoutLogin(ctx context.Context) bool {
	if l.leader.address() == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, l.opts.Patience)
	defer cancel()
	cc, err := l.reads.node(ctx)
	if err == nil {
		_, err = serverfeatures.NewServerFeaturesClient(cc).GetSupportedMethods(unchecked(ctx), &shared.Empty{})
	}
	return err == nil
}
