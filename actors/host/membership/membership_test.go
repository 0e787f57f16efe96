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
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// A logLink is one process's connection to the log, which can be cut.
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

// A single process joins at once, writes nothing while it is idle, and leaves an empty list to the
// next one.
func TestSingleProcessJoinsAndLeaves(t *testing.T) {
	t.Parallel()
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
			time.Sleep(soaktest.Size(time.Minute, 30*time.Minute, 5*time.Hour))
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
		}
		wantFacts(t, log, "MemberJoined", "MemberLeft", "MemberJoined", "MemberLeft")
	})
}

// A second process is refused, whatever its name, and the first remains a member.
func TestSecondProcessIsRefused(t *testing.T) {
	t.Parallel()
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
					t.Errorf("the second process got %v, want ErrOccupied", err)
				}
				if d := time.Since(begin); d > 4*time.Second {
					t.Errorf("the second process was refused after %v", d)
				}
				select {
				case <-m.Ended():
					t.Error("the first process was declared dead")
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

// A process that does not confirm a doubt is replaced, and learns of that when it reaches the log
// again.
func TestUnresponsiveProcessIsReplaced(t *testing.T) {
	t.Parallel()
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

// A long outage of the log removes no member.
func TestLogOutageRemovesNoMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := memlog.New()
		first := &logLink{Log: log}
		m, err := join(t, first, "a")
		if err != nil {
			t.Fatal(err)
		}
		first.cut.Store(true)
		time.Sleep(soaktest.Size(time.Minute, 10*time.Minute, time.Hour))
		first.cut.Store(false)
		time.Sleep(time.Minute)
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		wantFacts(t, log, "MemberJoined", "MemberLeft")
	})
}
