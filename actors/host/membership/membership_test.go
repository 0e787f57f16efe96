package membership_test

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/host/membership"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// road is one process's way to the log, which may be cut.
type logLink struct {
	events.Log
	cut atomic.Bool
}

func (r *logLink) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if r.cut.Load() {
		return func(yield func(events.Record, error) bool) { yield(events.Record{}, events.ErrUnavailable) }
	}
	return r.Log.Read(ctx, stream, span)
}

func (r *logLink) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	if r.cut.Load() {
		return events.Appended{}, events.ErrUnavailable
	}
	return r.Log.Append(ctx, stream, want, evs...)
}

func join(t *testing.T, log events.Log, node string) (*membership.Membership, error) {
	t.Helper()
	m := membership.New(membership.Config{Log: log, Node: node, Logger: slog.New(slog.DiscardHandler)})
	return m, m.Join(t.Context())
}

func facts(t *testing.T, log events.Log) (types []string) {
	t.Helper()
	for r, err := range log.Read(t.Context(), cluster.Address.Stream(), events.Span{}) {
		if err != nil {
			t.Fatal(err)
		}
		types = append(types, r.Type)
	}
	return types
}

func wantFacts(t *testing.T, log events.Log, types ...string) {
	t.Helper()
	got := facts(t, log)
	if len(got) != len(types) {
		t.Fatalf("got %v, want %v", got, types)
	}
	for i := range got {
		if got[i] != types[i] {
			t.Fatalf("got %v, want %v", got, types)
		}
	}
}

// TestAlone: who is alone joins at once, writes nothing for hours, and leaves a clean list to the next one.
func TestSingleProcessJoinsAndLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := memlog.New()
		for range 2 {
			begin := time.Now()
			m, err := join(t, log, "a")
			if err != nil {
				t.Fatal(err)
			}
			if d := time.Since(begin); d > time.Second {
				t.Errorf("it took %v to join an empty list", d)
			}
			time.Sleep(5 * time.Hour)
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
		}
		wantFacts(t, log, "MemberJoined", "MemberLeft", "MemberJoined", "MemberLeft")
	})
}

// TestOccupied: a second process is refused, whatever its name, and the first goes on.
func TestSecondProcessIsRefused(t *testing.T) {
	for _, node := range []string{"a", "b"} {
		t.Run(node, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := memlog.New()
				m, err := join(t, log, "a")
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				begin := time.Now()
				if _, err := join(t, log, node); !errors.Is(err, membership.ErrOccupied) {
					t.Errorf("the second one: %v", err)
				}
				if d := time.Since(begin); d > 4*time.Second {
					t.Errorf("it heard so after %v", d)
				}
				select {
				case <-m.Ended():
					t.Error("the first one was taken for dead")
				default:
				}
				if err := m.Close(); err != nil {
					t.Fatal(err)
				}
				wantFacts(t, log, "MemberJoined", "MemberDoubted", "MemberConfirmed", "MemberLeft")
			})
		})
	}
}

// TestDead: who does not answer is replaced, and learns of it when it is back.
func TestUnresponsiveProcessIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := memlog.New()
		first := &logLink{Log: log}
		m, err := join(t, first, "a")
		if err != nil {
			t.Fatal(err)
		}
		first.cut.Store(true)
		next, err := join(t, log, "a")
		if err != nil {
			t.Fatal(err)
		}
		first.cut.Store(false)
		<-m.Ended()
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		if err := next.Close(); err != nil {
			t.Fatal(err)
		}
		wantFacts(t, log, "MemberJoined", "MemberDoubted", "MemberLost", "MemberJoined", "MemberLeft")
	})
}

// TestOutage: a log that is away for long costs nobody its place.
func TestLogOutageRemovesNoMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := memlog.New()
		first := &logLink{Log: log}
		m, err := join(t, first, "a")
		if err != nil {
			t.Fatal(err)
		}
		first.cut.Store(true)
		time.Sleep(time.Hour)
		first.cut.Store(false)
		time.Sleep(time.Minute)
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		wantFacts(t, log, "MemberJoined", "MemberLeft")
	})
}
