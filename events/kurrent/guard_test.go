package kurrent_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// logOf returns a log that has these events in the stream job-1.
func logOf(t *testing.T, drafts ...events.Draft) *memlog.Log {
	t.Helper()
	log := memlog.New()
	t.Cleanup(func() { _ = log.Close() })
	for _, d := range drafts {
		if _, err := log.Append(t.Context(), "job-1", events.Any, d); err != nil {
			t.Fatal(err)
		}
	}
	return log
}

// replace restarts the server on another log.
func (s *testServer) replace(log events.Log) {
	s.stop()
	s.log = log
	s.start()
}

// expectRefusal appends until the guard has noticed the replacement, and fails the test if an
// append succeeds.
func expectRefusal(t *testing.T, l events.Log) {
	t.Helper()
	for end := time.Now().Add(testTimeout); time.Now().Before(end); {
		_, err := l.Append(t.Context(), "job-2", events.Any, eventstest.Draft("B"))
		if !errors.Is(err, events.ErrUnavailable) {
			t.Fatalf("append to a replaced log: %v", err)
		}
		if errors.Is(err, kurrent.ErrReplaced) {
			return
		}
	}
	t.Fatal("the replacement was not reported")
}

func TestReplacedLogIsNotUsed(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	first, second := eventstest.Draft("A"), eventstest.Draft("A")
	redone := second
	redone.Meta = []byte("decided again")
	for name, c := range map[string]struct {
		drafts  []events.Draft
		proxied bool
	}{
		"empty":                {},
		"empty behind a proxy": {proxied: true},
		"shorter":              {drafts: []events.Draft{first}},
		"diverged and longer":  {drafts: []events.Draft{first, eventstest.Draft("A"), eventstest.Draft("A")}},
		"same ids":             {drafts: []events.Draft{first, redone}},
		"without the pin":      {drafts: []events.Draft{eventstest.Draft("A"), second}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			forEachProtocol(t, func(t *testing.T, o kurrent.Options) {
				right, wrong := logOf(t, first), logOf(t, c.drafts...)
				s := serve(t, right, esdbserver.Config{})
				uri := s.uri()
				if c.proxied {
					uri = "esdb://" + proxied(t, s.addr).addr + "?tls=false"
				}
				o.Guard, o.Patience = kurrent.NewGuard("job-"), 200*time.Millisecond
				o.Guard.Pin(first.Bookmark("job-1", 0))
				l := open(t, uri, o)
				mustAppend(t, l, "job-1", events.At(0), second)
				before, _ := wrong.Head(t.Context())

				s.replace(wrong)
				if c.proxied { // The proxy ends the open calls shortly after the server has stopped.
					for _, err := l.Head(t.Context()); err == nil; {
						_, err = l.Head(t.Context())
					}
				}
				expectRefusal(t, l)
				if _, err := l.Head(t.Context()); !errors.Is(err, kurrent.ErrReplaced) || o.Guard.Err() == nil {
					t.Errorf("read of a replaced log: %v; Guard.Err returns %v", err, o.Guard.Err())
				}
				if after, _ := wrong.Head(t.Context()); after != before {
					t.Errorf("the replaced log grew from %d to %d", before, after)
				}

				s.replace(right)
				mustAppend(t, l, "job-1", events.At(1), eventstest.Draft("A"))
				if err := o.Guard.Err(); err != nil {
					t.Errorf("Guard.Err after the right log was restored: %v", err)
				}
			})
		})
	}
}

func TestGuardRemembersEventsOfOtherProcesses(t *testing.T) {
	first, second := eventstest.Draft("A"), eventstest.Draft("A")
	right := logOf(t, first)
	s := serve(t, right, esdbserver.Config{})
	guard := kurrent.NewGuard("job-")
	l := s.open(kurrent.Options{Guard: guard})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	written := false
	for tick, err := range l.Tail(ctx, 0, events.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		if tick.Live && !written {
			written = true
			mustAppend(t, right, "job-1", events.Any, second)
			// The guard must ignore this stream, because its owner may delete it.
			mustAppend(t, right, "foreign", events.Any, eventstest.Draft("F"))
		}
		if tick.Event != nil && tick.Event.Stream == "foreign" {
			break
		}
	}
	if got, want := guard.Newest(), second.Bookmark("job-1", 1); got != want {
		t.Errorf("the newest event is %v, want %v", got, want)
	}
}

func TestContractWithAGuard(t *testing.T) {
	soaktest.SkipShort(t)
	eventstest.Run(t, func(t *testing.T) events.Log {
		return serve(t, memlog.New(), esdbserver.Config{}).open(kurrent.Options{Guard: kurrent.NewGuard("job-")})
	})
}

func TestGuardAcceptsADroppedEvent(t *testing.T) {
	t.Parallel()
	first := eventstest.Draft("A")
	right, older := logOf(t, first), logOf(t, first)
	s := serve(t, right, esdbserver.Config{})
	l := s.open(kurrent.Options{Guard: kurrent.NewGuard("job-"), Patience: 200 * time.Millisecond})
	mustAppend(t, l, "job-3", events.Absent, eventstest.Draft("A"))
	dropAll(t, older, nil, events.Cut{Stream: "job-1", Keep: 1, Whole: true})
	dropAll(t, right, nil, events.Cut{Stream: "job-3", Keep: 1, Whole: true})

	s.replace(older)
	expectRefusal(t, l)
	s.replace(right)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for _, err := l.Head(ctx); err != nil; _, err = l.Head(ctx) {
		if ctx.Err() != nil {
			t.Fatal(err)
		}
	}
}
