package host

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file tells the follower when it needs the verdicts of other members. See Cluster.WatchedVerdictsOnly.

// keepVerdicts is how long the follower continues with verdicts after the last watcher, at least. Each change of its
// filter costs a new subscription.
const keepVerdicts = 10 * time.Second

// CountWatchers adds n, which may be negative, to the number of those who wait for the verdict of a job, or of any job
// if the ID is empty. A watcher MUST be counted before it reads the job's state or submits it. It does not block.
func (h *Host) CountWatchers(job string, n int) {
	switch {
	case !h.clustered() || h.member.watchers == nil:
	case job == "":
		h.member.watchers.count(&h.member.watchers.ofAll, n)
	default:
		h.member.watchers.count(&h.member.watchers.shards[h.shardOfJob(job)], n)
	}
}

// A watcherTable counts the watchers of verdicts by shard. It is safe for concurrent use.
//
// The follower may pass a position without its verdict only if [watcherTable.needVerdicts] has been false since it learnt
// of that position. A later watcher then finds the verdict in the job's state.
type watcherTable struct {
	shards  []watchers
	ofAll   watchers      // never own
	arrived chan struct{} // capacity 1; signalled for each watcher that needs the verdicts of other members
}

type watchers struct {
	n atomic.Int64
	// own is set if the latest ShardTaken before the follower's position is this member's. The log then refuses the
	// verdicts of others. What the member believes to own would not do, because it may have been paused and replaced.
	own atomic.Bool
}

func (w *watchers) needVerdicts() bool { return w.n.Load() > 0 && !w.own.Load() }

func newWatcherTable(shards int) *watcherTable {
	return &watcherTable{shards: make([]watchers, shards), arrived: make(chan struct{}, 1)}
}

func (t *watcherTable) count(w *watchers, n int) {
	w.n.Add(int64(n))
	if n > 0 && !w.own.Load() {
		t.signal()
	}
}

func (t *watcherTable) signal() {
	select {
	case t.arrived <- struct{}{}:
	default:
	}
}

// needVerdicts reports whether another member can decide a job that is watched here.
func (t *watcherTable) needVerdicts() bool {
	for i := range t.shards {
		if t.shards[i].needVerdicts() {
			return true
		}
	}
	return t.ofAll.needVerdicts()
}

// apply takes the follower's next record. node is the name of this member.
func (t *watcherTable) apply(r *events.Record, node string) {
	if r.IsGap() { // It may stand for the loss of any shard.
		for i := range t.shards {
			t.shards[i].own.Store(false)
		}
		t.signal()
		return
	}
	id, ofShard := strings.CutPrefix(r.Stream, actors.ShardType+"-")
	if !ofShard {
		return
	}
	if i, err := strconv.Atoi(id); err == nil && i >= 0 && i < len(t.shards) {
		fact, _ := events.Decode(*r) // A malformed record names no owner.
		taken, _ := fact.(*eventv1.ShardTaken)
		t.shards[i].own.Store(taken.GetNode() == node)
		t.signal()
	}
}

// awaitNeed returns when the verdicts of other members are needed, or ctx is done.
func (t *watcherTable) awaitNeed(ctx context.Context) {
	for ctx.Err() == nil && !t.needVerdicts() {
		select {
		case <-t.arrived:
		case <-ctx.Done():
		}
	}
}

// awaitNoNeed returns when they have not been needed for keepVerdicts, or ctx is done.
func (t *watcherTable) awaitNoNeed(ctx context.Context) {
	for needed := true; ctxtime.Sleep(ctx, keepVerdicts) == nil; {
		neededBefore := needed
		select {
		case <-t.arrived:
			needed = true
		default:
			needed = t.needVerdicts()
		}
		if !needed && !neededBefore {
			return
		}
	}
}
