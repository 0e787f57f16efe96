package storage

import (
	"errors"
	"iter"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestFollowMoveDeletesPositionsOncePerMove(t *testing.T) {
	dir := t.TempDir()
	for i, step := range []struct {
		move Move
		kept bool
	}{{Move{}, true}, {Move{ID: "a", State: Arrived}, false}, {Move{ID: "a", State: Arrived}, true}, {Move{ID: "b", State: Arrived}, false}} {
		want := map[string]bool{OpenWorkFile: step.kept, ReadModelFile: step.kept, ReadModelFile + "-wal": step.kept, "server.key": true}
		for name := range want {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := FollowMove(dir, step.move); err != nil {
			t.Fatal(err)
		}
		for name, kept := range want {
			if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != kept {
				t.Errorf("step %d: %s: kept must be %v, got %v", i, name, kept, err)
			}
		}
	}
}

func TestCopiedEventsHaveTheTimeOfTheirCommand(t *testing.T) {
	ctx, log := t.Context(), memlog.New()
	const stream = "shard-1"
	decide := func(us int64) {
		origin := events.Origin{ID: events.NewCommandID([]byte{byte(us)}), Command: &eventv1.Command{AtUs: us}}
		drafts, err := events.Encode(origin, []events.Fact{&eventv1.ReplicaReturned{}, &eventv1.TaskVerified{}})
		if err == nil {
			_, err = log.Append(ctx, stream, events.Any, drafts...)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	begin := time.Now().Add(-time.Second)
	decide(1)
	decide(2)
	move, err := Move{}.Then(ctx, log, Move{ID: "a", State: Arrived})
	if err != nil {
		t.Fatal(err)
	}
	decide(3)

	view := OriginalTimes(log, move)
	verdicts := events.Filter{Types: []string{"TaskVerified"}}
	for name, records := range map[string]iter.Seq2[events.Record, error]{
		"stream":    view.Read(ctx, stream, events.Span{}),
		"filtered":  view.ReadAll(ctx, 0, verdicts),
		"backwards": view.(events.Backward).ReadAllBack(ctx, 99, events.Filter{}),
		"tail": func(yield func(events.Record, error) bool) {
			for tick, err := range view.Tail(ctx, 0, verdicts) {
				if tick.Event != nil && (!yield(*tick.Event, err) || tick.Event.Rev == 5) {
					return
				}
			}
		},
	} {
		n := 0
		for r, err := range records {
			n++
			if copied := r.Rev < 4; err != nil || copied && r.Time.UnixMicro() != int64(r.Rev/2+1) || !copied && r.Time.Before(begin) {
				t.Errorf("%s: revision %d has the time %v: %v", name, r.Rev, r.Time, err)
			}
		}
		if n < 3 {
			t.Errorf("%s: only %d records", name, n)
		}
	}
}

func TestReclaimAfterAnInterruptedCopy(t *testing.T) {
	for name, c := range map[string]struct {
		before, copied int // the number of events before and after the start of the copy
		ok             bool
	}{
		"new log":              {0, 2, false},
		"nothing copied":       {2, 0, true},
		"whole decision":       {2, 2, true},
		"no command to replay": {2, 1, false},
	} {
		ctx, log := t.Context(), newLog(t)
		decide := func(command byte, n int) {
			drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte{command})}, []events.Fact{&eventv1.ReplicaReturned{}, &eventv1.TaskVerified{}})
			if err == nil && n > 0 {
				_, err = log.Append(ctx, "shard-1", events.Any, drafts[:n]...)
			}
			must(t, err)
		}
		decide(1, c.before)
		m, err := Move{}.Then(ctx, log, Move{ID: "a", State: Arriving})
		must(t, err)
		decide(2, c.copied)
		if err := m.CheckReclaim(ctx, log); (err == nil) != c.ok || err != nil && !errors.Is(err, ErrMismatch) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzLastMove(f *testing.F) {
	f.Add([]byte(`{"id":"a","history":"b","other":"c"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		log := memlog.New()
		if _, err := log.Append(t.Context(), events.MoveStream, events.Any, events.Draft{ID: events.ID{1}, Type: string(Left), Data: data}); err != nil {
			t.Skip(err)
		}
		if err := RefuseMoved(t.Context(), log); !errors.Is(err, ErrMismatch) && !errors.Is(err, events.ErrMalformed) {
			t.Fatalf("a log that was left is not refused: %v", err)
		}
	})
}
