package esdbserver

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestRepeatedAppendIsNeverWrittenTwice mixes appends to one or two streams, their retries, deletes,
// new metadata and restarts. A retry may be refused, but if it succeeds it has the first result.
func TestRepeatedAppendIsNeverWrittenTwice(t *testing.T) {
	soaktest.SkipShort(t)
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			mem, dir := memlog.New(), t.TempDir()
			r := retrier{t: t, rng: rand.New(rand.NewPCG(seed, 0)), open: func() (events.Log, error) { return mem, nil }}
			if seed%10 == 0 {
				r.open = func() (events.Log, error) { return pebblelog.Open(dir, pebblelog.Options{}) }
			}
			r.restart()
			defer r.stop()
			for range 200 {
				r.step()
			}
			seen := map[events.ID]bool{}
			for e, err := range r.s.log.ReadAll(t.Context(), 0, allEvents) {
				if err != nil || seen[e.ID] {
					t.Fatalf("revision %d of %.20s was written before (error: %v)", e.Rev, e.Stream, err)
				}
				seen[e.ID] = true
			}
			if r.recognised == 0 {
				t.Error("no retry succeeded")
			}
		})
	}
}

// retrier makes random calls on a server.
type retrier struct {
	t          *testing.T
	rng        *rand.Rand
	open       func() (events.Log, error)
	s          *Server
	written    [][]events.Batch
	results    []uint64 // the revision of the first part of each written append
	recognised int
}

func (r *retrier) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *retrier) stop() {
	r.must(r.s.Close())
	if log, ok := r.s.log.(*pebblelog.Log); ok {
		r.must(log.Close())
	}
}

func (r *retrier) restart() {
	if r.s != nil {
		r.stop()
	}
	log, err := r.open()
	r.must(err)
	r.s, err = New(log, Config{})
	r.must(err)
}

func (r *retrier) step() {
	streams := []string{"a", "b", "$system", strings.Repeat("l", events.MaxStreamName)}
	ctx, stream := r.t.Context(), streams[r.rng.IntN(len(streams))]
	switch n := r.rng.IntN(50); {
	case n == 0:
		r.restart()
	case n < 3:
		d, err := truncatedBefore(nil, []uint64{0, 2, softDeleted}[r.rng.IntN(3)])
		r.must(err)
		_, err = r.s.streams.write(ctx, metadataPrefix+streams[r.rng.IntN(3)], events.Any, []events.Draft{d})
		r.must(err)
	case n < 14:
		if _, err := r.s.streams.softDelete(ctx, stream, events.Any); !errors.Is(err, events.ErrConflict) {
			r.must(err)
		}
	case n < 32 || len(r.written) == 0:
		parts := []events.Batch{r.batch(stream, 1+r.rng.IntN(2))}
		if r.rng.IntN(3) == 0 {
			parts = append(parts, r.batch(map[bool]string{true: "b", false: "a"}[stream == "a"], r.rng.IntN(2)))
		}
		if rev, ok := r.append(parts); ok {
			r.written, r.results = append(r.written, parts), append(r.results, rev)
		}
	default:
		i := r.rng.IntN(len(r.written))
		if rev, ok := r.append(r.written[i]); ok {
			if r.recognised++; rev != r.results[i] {
				r.t.Fatalf("a retry returned revision %d, and the first attempt %d", rev, r.results[i])
			}
		}
	}
}

func (r *retrier) batch(stream string, n int) events.Batch {
	last, _, err := r.s.streams.lastRevision(r.t.Context(), stream)
	r.must(err)
	p := events.Batch{Stream: stream, Want: []events.Expect{events.Any, events.Exists, events.Absent, events.At(last)}[r.rng.IntN(4)]}
	for range n {
		p.Events = append(p.Events, events.Draft{ID: newUUID(), Type: "E"})
	}
	return p
}

// append returns the revision of the first part, or false if the server refuses the append.
func (r *retrier) append(parts []events.Batch) (rev uint64, ok bool) {
	var err error
	if p := parts[0]; len(parts) == 1 {
		got, writeErr := r.s.streams.write(r.t.Context(), p.Stream, p.Want, p.Events)
		rev, err = got.GetCurrentRevision(), writeErr
	} else if got, writeErr := r.s.streams.appendAll(r.t.Context(), parts); writeErr == nil {
		rev = got[0].Rev
	} else {
		err = writeErr
	}
	if !errors.Is(err, events.ErrConflict) && !errors.Is(err, events.ErrDeleted) {
		r.must(err)
	}
	return rev, err == nil
}

// TestRetryOfRecreatingAppendSucceeds covers the retries that EventStoreDB refuses or writes again.
func TestRetryOfRecreatingAppendSucceeds(t *testing.T) {
	c, _ := newClient(t)
	put(t, c, "s", esdb.NoStream{}, event("A", `{}`))
	b := event("B", `{}`)
	for round := range 2 {
		if _, err := c.DeleteStream(testContext(t), "s", esdb.DeleteStreamOptions{}); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if got := put(t, c, "s", esdb.NoStream{}, b); got.NextExpectedVersion != 1 {
				t.Errorf("after %d deletions: revision %d, want 1", round+1, got.NextExpectedVersion)
			}
		}
	}
}

// TestStreamIsRecreatedBeforeItsMetadataIsUpdated leaves the log as a crash between an append and
// the update of $tb does, both with events that only the mark hides and with events that the log
// hides too.
func TestStreamIsRecreatedBeforeItsMetadataIsUpdated(t *testing.T) {
	for _, hiddenInLog := range []bool{false, true} {
		c, log := newClient(t)
		ctx := testContext(t)
		put(t, c, "s", esdb.NoStream{}, event("A", `{}`), event("B", `{}`), event("C", `{}`))
		_, err := c.DeleteStream(ctx, "s", esdb.DeleteStreamOptions{})
		if err == nil && hiddenInLog {
			err = log.Delete(ctx, "s", events.Any)
		}
		if err == nil {
			_, err = log.Append(ctx, "s", events.At(2), events.Draft{ID: newUUID(), Type: "D"}, events.Draft{ID: newUUID(), Type: "E"})
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := readWhole(t, c, "s"); got != "D3 E4" {
			t.Errorf("hidden in the log: %v: read %s", hiddenInLog, got)
		}
		put(t, c, "s", esdb.StreamExists{}, event("F", `{}`))
		m, err := c.GetStreamMetadata(ctx, "s", esdb.ReadStreamOptions{})
		if err != nil || m.TruncateBefore() == nil || *m.TruncateBefore() != 3 {
			t.Errorf("hidden in the log: %v: metadata %+v, %v", hiddenInLog, m, err)
		}
	}
}

func TestRetryOfTheFirstAppendLeavesAStreamDeleted(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		mem := memlog.New()
		r := retrier{t: t, open: func() (events.Log, error) { return mem, nil }}
		r.restart()
		var appends [][]events.Batch
		for _, want := range []events.Expect{events.Absent, events.Exists, events.Any} {
			parts := []events.Batch{{Stream: "a", Want: want, Events: []events.Draft{{ID: newUUID(), Type: "E"}}}}
			if _, ok := r.append(parts); !ok {
				t.Fatalf("the append with %v was refused", want)
			}
			appends = append(appends, parts)
		}
		_, err := r.s.streams.softDelete(t.Context(), "a", events.Any)
		r.must(err)
		if restarts {
			r.restart()
		}
		for _, parts := range appends {
			r.append(parts)
		}
		if last, _, err := r.s.streams.lastRevision(t.Context(), "a"); last != 2 || err != nil {
			t.Errorf("restarts %t: the last revision is %d, want 2 (error: %v)", restarts, last, err)
		}
		r.stop()
	}
}
