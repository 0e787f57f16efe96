package orchestrator

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestProofsDoNotShowTheChecksOfAPipeline(t *testing.T) {
	log := memlog.New()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	tree, err := transparency.Open(t.Context(), t.TempDir(), log, key, transparency.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	var records byte
	record := func(stream string, fact events.Fact) {
		records++
		data, err := proto.Marshal(fact)
		if err == nil {
			_, err = log.Append(t.Context(), stream, events.Any, events.Draft{ID: [16]byte{records}, Type: events.TypeOf(fact), Data: data})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	answers := func(h http.Handler, stream string) (all string) {
		for rev := range 6 {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, fmt.Sprint("/proof/inclusion?stream=", stream, "&revision=", rev), nil))
			all += fmt.Sprintln(w.Code, w.Header(), w.Body)
		}
		return all
	}
	public := withholdChecks(tree, log)

	record("job-a", &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Pipeline: "p"}})
	record("job-a", &eventv1.TaskVerified{})
	unchecked := answers(tree.Handler(), "job-a")
	record("job-a", &eventv1.RefereeRequested{Again: true, Sample: "p"})
	record("job-a", &eventv1.RefereeDecided{Again: true, Confirms: true})
	record("job-a", &eventv1.VerdictReused{Pipeline: "q"})
	if got := answers(public, "job-a"); got != unchecked || got == answers(tree.Handler(), "job-a") {
		t.Errorf("before the check:\n%safter it:\n%s", unchecked, got)
	}

	record("job-c", &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Pipeline: "p", SegmentFuel: 1}})
	record("job-c", &eventv1.SegmentsRecorded{})
	unchecked = answers(public, "job-c")
	record("job-c", &eventv1.SegmentsConfirmed{})
	if got := answers(public, "job-c"); got != unchecked {
		t.Errorf("before the confirmation of a segment:\n%safter it:\n%s", unchecked, got)
	}

	record("job-b", &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{}})
	record("job-b", &eventv1.TaskVerified{})
	record("job-b", &eventv1.RefereeRequested{Again: true})
	if got := answers(public, "job-b"); got != answers(tree.Handler(), "job-b") {
		t.Errorf("a record of a job without a pipeline is withheld:\n%s", got)
	}
}

// stalledLog counts the reads of streams, and blocks each until its caller gives up.
type stalledLog struct {
	events.Log
	reads atomic.Int64
}

func (l *stalledLog) Read(ctx context.Context, _ string, _ events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		l.reads.Add(1)
		<-ctx.Done()
		yield(events.Record{}, ctx.Err())
	}
}

func TestPublicProofsLimitTheirReadsOfTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := memlog.New()
		key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
		tree, err := transparency.Open(t.Context(), t.TempDir(), log, key, transparency.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer tree.Close()
		draft := events.Draft{ID: [16]byte{1}, Type: events.TypeOf(new(eventv1.TaskVerified))}
		if _, err := log.Append(t.Context(), "job-a", events.Any, draft); err != nil {
			t.Fatal(err)
		}
		stalled := &stalledLog{Log: log}
		public := withholdChecks(tree, stalled)
		ctx, cancel := context.WithCancel(t.Context())
		var requests sync.WaitGroup
		for range 50 {
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/proof/inclusion?stream=job-a&revision=0", nil)
			requests.Go(func() { public.ServeHTTP(httptest.NewRecorder(), r) })
		}
		synctest.Wait()
		if n := stalled.reads.Load(); n != 8 {
			t.Errorf("%d requests read the log at once, want 8", n)
		}
		cancel()
		requests.Wait()
	})
}
