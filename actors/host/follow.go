package host

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// This file tails the log for facts that other members of a cluster write, so that the local observers see them
// too.

// observedTypes are the event types, or prefixes of them, that observers need no matter which member wrote them.
// The follower adds the verdicts, which are the only ones that every job has.
var observedTypes = []string{
	"JobDeadLettered", "JobCancelled", "JobDiscarded", "JobRequeued",
	"Deletion", "Erasure",
	"Pipeline", "Stage", "JobsSettled", "Chunks", "Sample", "Recomputation", "WorkersDistrusted",
	"PolicyChanged", "Module",
	"WorkerBanned", "WorkerDrained", "WorkerReinstated", "TierChanged",
	"TrustChanged", "WorkerQuarantined", "QuarantineEnded", "BenchmarkRequested",
	"TokenCreated", "TokenRevoked",
	"Pool", "TenantChanged",
}

const typeShardTaken = "ShardTaken"

// retryDelay is the wait before the log is tailed again after an error.
const retryDelay = 250 * time.Millisecond

// A follower reports the facts of other members. Its callbacks run on the goroutine of Run, and must not block.
type follower struct {
	Log    events.Log
	Node   string // the name of this member, whose own facts are skipped
	Logger *slog.Logger

	// Notify receives the facts of the observed types, one per call.
	Notify func(entity actors.Address, facts []events.Fact)
	// Written, if set, is called first with the position of each such fact, and also of each job submission.
	Written func(entity actors.Address, pos events.Position)
	// Missed, if set, is called when the follower meets a gap, unless it has met one of the same or a later drop.
	Missed func()
	// Watchers, if set, makes the follower leave out the verdicts while nobody needs them.
	Watchers *watcherTable

	drops logread.Drops // the latest drop for which Missed was called
}

// Run follows the log after the given position until ctx is done.
func (f *follower) Run(ctx context.Context, after events.Position) {
	if f.Watchers == nil {
		f.follow(ctx, after, f.handle, "TaskVerified")
		return
	}
	for ctx.Err() == nil {
		after = f.followWatched(ctx, after)
	}
}

// follow passes the observed types and some further ones to handle, until ctx is done.
func (f *follower) follow(ctx context.Context, after events.Position, handle func(events.Tick), further ...string) {
	filter := events.Filter{Types: slices.Concat(observedTypes, further)}
	if f.Written != nil {
		filter.Types = append(filter.Types, typeJobSubmitted)
	}
	logread.Follower{Log: f.Log, Filter: filter.WithGaps(), Pause: retryDelay, Handle: handle}.Run(ctx, after)
}

// followWatched follows the log with or without the verdicts until that has to change, and returns its position.
func (f *follower) followWatched(ctx context.Context, after events.Position) events.Position {
	withVerdicts := f.Watchers.needVerdicts()
	types := []string{typeShardTaken}
	awaitChange := f.Watchers.awaitNeed
	if withVerdicts {
		types = append(types, "TaskVerified")
		awaitChange = f.Watchers.awaitNoNeed
	}
	ctx, stop := context.WithCancel(ctx)
	var waiting sync.WaitGroup
	waiting.Go(func() {
		awaitChange(ctx)
		stop()
	})
	f.follow(ctx, after, func(tick events.Tick) {
		if !withVerdicts && f.Watchers.needVerdicts() { // The log may have left out a verdict before this tick.
			stop()
			return
		}
		after = tick.Pos
		if tick.Event != nil {
			f.Watchers.apply(tick.Event, f.Node)
		}
		if tick.Event != nil && tick.Event.Type != typeShardTaken {
			f.handle(tick)
		}
	}, types...)
	waiting.Wait()
	return after
}

func (f *follower) handle(tick events.Tick) {
	if r := tick.Event; r != nil && f.Missed != nil && f.drops.Check(r) != nil {
		f.drops = logread.Drops(r.Rev)
		f.Missed()
	}
	if tick.Event == nil || !rooms.Owns(tick.Event.Stream) {
		return
	}
	r := *tick.Event
	entityType, id, _ := strings.Cut(r.Stream, "-")
	e, err := events.DecodeEnvelope(r)
	if err != nil || e.Node == f.Node { // The observers have already been notified of the facts that this member wrote.
		return
	}
	entity := actors.Address{Room: entityType, ID: id}
	if f.Written != nil {
		f.Written(entity, r.Pos)
	}
	if r.Type == typeJobSubmitted {
		return
	}
	fact, err := events.Decode(r)
	if err != nil {
		f.Logger.Error("cannot decode an event that another member wrote", "stream", r.Stream, "error", err)
		return
	}
	f.Notify(entity, []events.Fact{fact})
}
