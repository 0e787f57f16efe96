package host

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A watchedLog is followed by the member "me", which has taken shard 0 of two.
type watchedLog struct {
	*memlog.Log
	t       *testing.T
	table   *watcherTable
	written int
	resumed chan struct{} // a tail delays its ticks until this is closed

	mu       sync.Mutex // guards resumed, and the field below
	verdicts []string
}

func followWatchedLog(t *testing.T) *watchedLog {
	l := &watchedLog{Log: memlog.New(), t: t, table: newWatcherTable(2)}
	l.pause()()
	f := &follower{Log: l, Node: "me", Watchers: l.table, Notify: func(to actors.Address, _ []events.Fact) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.verdicts = append(l.verdicts, to.ID)
	}}
	go f.Run(t.Context(), 0)
	l.write("me", "shard-0", &eventv1.ShardTaken{Node: "me"})
	return l
}

func (l *watchedLog) pause() (resume func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	resumed := make(chan struct{})
	l.resumed = resumed
	return func() { close(resumed) }
}

func (l *watchedLog) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		for tick, err := range l.Log.Tail(ctx, after, f) {
			l.mu.Lock()
			resumed := l.resumed
			l.mu.Unlock()
			<-resumed
			if !yield(tick, err) {
				return
			}
		}
	}
}

func (l *watchedLog) write(node, stream string, fact events.Fact) {
	l.written++
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID(fmt.Append(nil, l.written)), Node: node}, []events.Fact{fact})
	if err == nil {
		_, err = l.Append(l.t.Context(), stream, events.Any, drafts...)
	}
	if err != nil {
		l.t.Fatal(err)
	}
	synctest.Wait()
}

// decide appends the verdict of another member, and returns the ID of its job.
func (l *watchedLog) decide() string {
	id := events.DeriveEntityID(fmt.Append(nil, l.written))
	l.write("other", actors.JobAddress(id).Stream(), new(eventv1.TaskVerified))
	return id
}

// want checks the verdicts that the follower has reported since the previous call.
func (l *watchedLog) want(when string, ids ...string) {
	l.t.Helper()
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(l.verdicts, ids) {
		l.t.Errorf("%s: got the verdicts %q, want %q", when, l.verdicts, ids)
	}
	l.verdicts = nil
}

func TestFollowerReportsVerdictsOnlyWhileTheyAreWatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := followWatchedLog(t)
		l.table.count(&l.table.shards[0], 1)
		for name, w := range map[string]*watchers{"a foreign job": &l.table.shards[1], "all jobs": &l.table.ofAll} {
			l.decide()
			l.want("with a watcher of an own job")
			l.write("me", "pipeline-"+events.DeriveEntityID(nil), new(eventv1.PipelineFailed)) // The follower passes the verdict.
			l.table.count(w, 1)
			l.want("with a watcher of "+name, l.decide())
			time.Sleep(10 * keepVerdicts)
			l.want("long afterwards", l.decide())
			l.table.count(w, -1)
			time.Sleep(3 * keepVerdicts)
		}
	})
}

// The follower is behind the log, as in a member that was paused, and does not know yet that its shard is lost.
func TestFollowerReportsTheVerdictsOfALostShard(t *testing.T) {
	for _, dropped := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l := followWatchedLog(t)
			resume := l.pause()
			l.write("me", "pipeline-"+events.DeriveEntityID(nil), new(eventv1.PipelineFailed))
			l.table.count(&l.table.shards[0], 1)
			l.write("other", "shard-0", &eventv1.ShardTaken{Node: "other"})
			id := l.decide()
			l.write("other", "shard-0", &eventv1.ShardTaken{Node: "me"})
			if dropped {
				if err := l.Drop(t.Context(), eventstest.DropOf(t, l.Log, 1, events.Cut{Stream: "shard-0", Keep: 2})); err != nil {
					t.Fatal(err)
				}
			}
			resume()
			l.want(fmt.Sprint("dropped=", dropped), id)
		})
	}
}
