package projections

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// standbyRecorder is a Standby whose Refresh skips to the head of the log as of the previous Refresh.
type standbyRecorder struct {
	recorder
	log                  events.Log
	needed, fails, hangs atomic.Bool
	refreshes            atomic.Int64
	head                 events.Position
}

func (s *standbyRecorder) Needed() bool { return s.needed.Load() }

func (s *standbyRecorder) Refresh(ctx context.Context) error {
	s.refreshes.Add(1)
	if s.hangs.Load() {
		<-ctx.Done()
	}
	head, err := s.log.Head(ctx)
	if err != nil || s.fails.Load() || ctx.Err() != nil {
		return errors.New("no copy")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.at = max(s.at, s.head)
	s.head = head
	return nil
}

func startStandby(t *testing.T) (*Runner, *standbyRecorder, events.Log) {
	l := memlog.New()
	t.Cleanup(func() { _ = l.Close() })
	s := &standbyRecorder{recorder: recorder{name: "standby"}, log: l}
	r := start(t, l, Options{}, s, &recorder{name: "other"})
	synctest.Wait()
	return r, s, l
}

func TestStandbyFollowsTheLogOnlyForCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, s, l := startStandby(t)
		for _, stream := range []string{"first", "second"} {
			_, copied := appendN(t, l, "copied", 3)
			time.Sleep(time.Minute)
			before := s.entries()
			if st := r.Status()[0]; !st.Resting || st.Position != copied || st.Lag != 0 || st.Restarts != 0 {
				t.Fatalf("without a caller, the status is %+v, want position %d", st, copied)
			}
			refreshes := s.refreshes.Load()
			time.Sleep(time.Minute)
			if n := s.refreshes.Load() - refreshes; n != 0 {
				t.Errorf("%d refreshes while the log did not grow", n)
			}

			s.hangs.Store(true)
			want, last := appendN(t, l, stream, 2)
			time.Sleep(time.Minute)
			began := time.Now()
			waitFor(t, r, "standby", last)
			if got := s.entries()[len(before):]; !slices.Equal(got, want) || time.Since(began) > time.Second {
				t.Fatalf("after %v, a caller has seen %q, want %q", time.Since(began), got, want)
			}
			s.hangs.Store(false)
			time.Sleep(time.Minute)
		}
		if got := s.entries(); len(got) != 4 {
			t.Errorf("the projection has received %q, want no event that a refresh has covered", got)
		}
	})
}

func TestStandbyFollowsTheLogIfItIsNeededOrCannotRefresh(t *testing.T) {
	for _, cause := range []string{"needed", "fails"} {
		t.Run(cause, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, s, l := startStandby(t)
				s.needed.Store(cause == "needed")
				s.fails.Store(cause == "fails")
				var want []string
				for range 5 {
					more, _ := appendN(t, l, "s", 1)
					want = append(want, more...)
					time.Sleep(17 * time.Second)
					if got := s.entries(); !slices.Equal(got, want) {
						t.Fatalf("the projection has received %q, want %q", got, want)
					}
				}
			})
		})
	}
}

func TestStandbyRestsThroughOneFailedRefresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s, l := startStandby(t)
		for range 3 {
			s.fails.Store(true)
			appendN(t, l, "s", 1)
			for before := s.refreshes.Load(); s.refreshes.Load() == before; synctest.Wait() {
				time.Sleep(time.Second)
			}
			s.fails.Store(false)
			time.Sleep(time.Minute)
		}
		if got := s.entries(); len(got) > 0 {
			t.Errorf("the projection has received %q", got)
		}
	})
}

// filterLog records the filters of the running tails.
type filterLog struct {
	events.Log
	running sync.Map // of *events.Filter
}

func (l *filterLog) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		l.running.Store(&f, nil)
		defer l.running.Delete(&f)
		l.Log.Tail(ctx, after, f)(yield)
	}
}

func TestRunnerAsksOnlyForTheTypesThatItsProjectionsFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &filterLog{Log: memlog.New()}
		defer l.Close()
		a := &recorder{name: "a", filter: events.Filter{Types: []string{"A"}}}
		b := &recorder{name: "b", filter: events.Filter{Types: []string{"B"}}}
		start(t, l, Options{}, a, b, &standbyRecorder{recorder: recorder{name: "standby"}, log: l})
		time.Sleep(time.Minute)
		want, _ := appendN(t, l, "s", 2)
		time.Sleep(time.Minute)
		var types [][]string
		for f := range l.running.Range {
			types = append(types, f.(*events.Filter).Types)
		}
		if len(types) != 1 || !slices.Equal(types[0], []string{"A", "B", events.GapType}) || !slices.Equal(a.entries(), want) {
			t.Errorf("the tails have the types %q, and a has received %q", types, a.entries())
		}
	})
}
