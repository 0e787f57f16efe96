package storage

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
)

// publish runs a monitor that records a checkpoint of the given size, and returns that checkpoint.
func publish(t *testing.T, s Stores, size int64) []byte {
	signed, err := checkpoint.Sign(checkpoint.Head{Origin: "log", Size: size}, ed25519.NewKeyFromSeed(make([]byte, 32)))
	must(t, err)
	m, err := s.Bind(t.Context(), quiet)
	must(t, err)
	m.RecordCheckpoints(func() []byte { return signed })
	stopped, stop := context.WithCancel(t.Context())
	stop()
	m.Run(stopped)
	return signed
}

func TestPublishedCheckpointOutlivesTheDirectoryUntilAdopt(t *testing.T) {
	s := used(t)
	newest := publish(t, s, 9)
	s.Dir = t.TempDir()
	behind := publish(t, s, 5)
	got, err := s.Published(t.Context())
	if err != nil || len(got) != 2 || !bytes.Equal(got[0], behind) || !bytes.Equal(got[1], newest) {
		t.Fatalf("got %q, %v", got, err)
	}
	_, err = s.Adopt(t.Context())
	must(t, err)
	if got, err := s.Published(t.Context()); err != nil || len(got) > 0 {
		t.Errorf("after Adopt: got %q, %v", got, err)
	}
}

// tailSpy records the position at which the last tail began.
type tailSpy struct {
	events.Log
	after events.Position
}

func (l *tailSpy) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	l.after = after
	return l.Log.Tail(ctx, after, f)
}

func TestRetentionWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &tailSpy{Log: newLog(t)}
		s := Stores{Log: log, Dir: t.TempDir()}
		must(t, appendIdentity(t.Context(), log, newID()))
		set := func(stream, metadata string) {
			d := eventstest.Draft("$metadata")
			d.Data = []byte(metadata)
			_, err := s.Log.Append(t.Context(), "$$"+stream, events.Any, d)
			must(t, err)
		}
		watch := func(meanwhile func()) string {
			var out strings.Builder
			ctx, stop := context.WithCancel(t.Context())
			w, err := OpenRetentionWatch(ctx, s.Dir, s.Log, slog.New(slog.NewTextHandler(&out, nil)))
			must(t, err)
			defer w.Close()
			go w.Run(ctx)
			synctest.Wait()
			meanwhile()
			synctest.Wait()
			stop()
			synctest.Wait()
			return out.String()
		}
		set("shard-1", `{"$maxAge":60}`)
		set("shard-2", `{"$maxAge":60}`)
		set("shard-2", `{}`)
		set("job-42", `{"$maxCount":1}`)
		later := func() { set("shard-3", `{"$tb":2}`) }
		for start := range 2 {
			out := watch(later)
			if strings.Count(out, "\n") != 2 || !strings.Contains(out, "shard-1 has $maxAge=60") || !strings.Contains(out, "shard-3 has $tb=2") {
				t.Errorf("start %d logged:\n%s", start, out)
			}
		}
		if log.after == 0 {
			t.Error("the second start read the whole log")
		}
		out := watch(func() {
			for i := range 500 {
				set(fmt.Sprint("shard-", 10+i), `{"$maxCount":1}`)
			}
		})
		if n := strings.Count(out, "\n"); n != 2+warningsPerInterval+1 {
			t.Errorf("500 limits gave %d warnings", n)
		}
		s.Log = copyOf(t, log) // It has no metadata.
		if out := watch(func() {}); out != "" {
			t.Errorf("a copy of the log gave:\n%s", out)
		}
	})
}
