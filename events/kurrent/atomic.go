package kurrent

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/shardy-network/orchestrator/events"
)

// AppendAll atomically adds events to several streams, provided that every expectation holds.
func (l linkedLog) AppendAll(ctx context.Context, parts ...events.Batch) ([]events.Appended, error) {
	if err := events.CheckParts(parts); err != nil {
		return nil, err
	}
	if err := l.beginCall(ctx); err != nil {
		return nil, err
	}
	defer l.calls.Done()
	c, cancel := l.callContext(ctx)
	defer cancel()
	got, err := l.appendAll(c, parts)
	return got, l.callerError(ctx, err)
}

func (l linkedLog) appendAll(ctx context.Context, parts []events.Batch) ([]events.Appended, error) {
	for _, p := range parts {
		if rev, ok := p.Want.Rev(); ok && rev > maxRev {
			return nil, l.readConflict(ctx, p.Stream, p.Want)
		}
	}
	got, err := callLeader(ctx, l.writes, allSafeToRetry(parts), func(cc *grpc.ClientConn) ([]events.Appended, error) { return l.appendOverLink(ctx, cc, parts) })
	if err != nil {
		return nil, err
	}
	for i, p := range parts {
		last := len(p.Events) - 1
		if last < 0 {
			continue
		}
		if got[i].Pos == 0 {
			if got[i], err = l.locate(ctx, p.Stream, got[i].Rev, p.Events[last].ID); err != nil {
				return nil, err
			}
		}
		l.opts.Guard.observe(p.Stream, got[i], &p.Events[last])
	}
	return got, nil
}

// allSafeToRetry reports whether the log itself can recognise a retry of an atomic append. That is
// the case if every part with events is safe to retry.
func allSafeToRetry(parts []events.Batch) bool {
	return !slices.ContainsFunc(parts, func(p events.Batch) bool { return len(p.Events) > 0 && !safeToRetry(p.Want) })
}
