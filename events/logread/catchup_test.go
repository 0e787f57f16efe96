package logread

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// A recorder notes the positions that it receives.
type recorder struct {
	at   events.Position
	seen []events.Position
	err  error
}

func (r *recorder) Filter() events.Filter     { return events.Filter{} }
func (r *recorder) Position() events.Position { return r.at }

func (r *recorder) Apply(_ context.Context, batch []events.Record, upTo events.Position) error {
	if err := r.err; err != nil {
		r.err = nil
		return err
	}
	for _, record := range batch {
		r.seen = append(r.seen, record.Pos)
	}
	r.at = upTo
	return nil
}

// A flakyLog takes a second for each record, and fails after two of them. Position 4 is foreign.
type flakyLog struct{}

func (flakyLog) ReadAll(_ context.Context, after events.Position, _ events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for pos := after + 1; pos <= after+2; pos++ {
			time.Sleep(time.Second)
			r := events.Record{Stream: "shard-1", Pos: pos}
			if pos == 4 {
				r.Stream = "orders"
			}
			if !yield(r, nil) {
				return
			}
		}
		yield(events.Record{}, events.ErrUnavailable)
	}
}

func (l flakyLog) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		for r, err := range l.ReadAll(ctx, after, f) {
			if !yield(events.Tick{Event: &r, Pos: r.Pos}, err) {
				return
			}
		}
	}
}

func owns(stream string) bool { return stream != "orders" }

func TestScanSkipsForeignStreamsAndReturnsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Scanner{Log: flakyLog{}, Owns: owns, Logger: slog.New(slog.DiscardHandler)}
		var seen []events.Position
		err := s.Scan(t.Context(), 3, 9, events.Filter{}, func(r events.Record) error {
			seen = append(seen, r.Pos)
			return nil
		})
		if fmt.Sprint(seen) != "[5]" || !errors.Is(err, events.ErrUnavailable) {
			t.Errorf("the scan applied %v and returned %v, want [5] and the outage", seen, err)
		}
	})
}

func TestFollowerContinuesAfterFailures(t *testing.T) {
	for want, resume := range map[string]func(error) (events.Position, bool){
		"[3 4 5 6 7]": nil,
		"[3 4 1 2 1]": func(error) (events.Position, bool) { return 0, true },
		"[3 4]":       func(error) (events.Position, bool) { return 0, false },
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var seen []events.Position
			handle := func(tick events.Tick) {
				seen = append(seen, tick.Pos)
				if len(seen) == 5 {
					cancel()
				}
			}
			Follower{Log: flakyLog{}, Pause: time.Second, Handle: handle, Resume: resume}.Run(ctx, 2)
			if got := fmt.Sprint(seen); got != want {
				t.Errorf("the follower handled %s, want %s", got, want)
			}
		})
	}
}

func TestCatchUpLeavesNoGapAndReportsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		needed := &recorder{at: 1}
		ahead := &recorder{at: 5}
		behind := &recorder{}
		failing := &recorder{at: 1, err: errors.New("disk full")}
		var out strings.Builder
		logger := slog.New(slog.NewTextHandler(&out, nil))
		s := Scanner{Log: flakyLog{}, Owns: owns, Logger: logger}
		if err := s.CatchUp(t.Context(), 7, needed, ahead, behind, failing); err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprint(needed.seen, ahead.seen, behind.seen, failing.seen)
		if want := "[2 3 5 6 7] [6 7] [] []"; got != want {
			t.Errorf("the projections received %s, want %s", got, want)
		}
		if !strings.Contains(out.String(), "events=3 position=4 end=7") {
			t.Errorf("the progress is missing:\n%s", &out)
		}
	})
}

func (r *recorder) Reset(context.Context) error { return errors.New("the log has no gap") }
