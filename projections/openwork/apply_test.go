package openwork

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestCorrectionsAndDistrustSurviveARestart(t *testing.T) {
	l := memlog.New()
	refuted := &eventv1.ReliabilityChanged{Delta: &eventv1.Tally{Refuted: 1}}
	write(t, l, "worker-00", &eventv1.WorkerBanned{})
	write(t, l, "worker-01", &eventv1.WorkerBanned{}, &eventv1.WorkerReinstated{})
	write(t, l, "worker-02", refuted)
	since, err := l.Head(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	write(t, l, "worker-03", refuted)
	write(t, l, "worker-04", &eventv1.ReliabilityChanged{Delta: &eventv1.Tally{Agreed: 1, TimedOut: 1}})
	write(t, l, "job-delivered", &eventv1.TaskVerified{AwaitsDelivery: true}, &eventv1.CorrectionDelivered{})
	write(t, l, "job-discarded", &eventv1.JobDeadLettered{AwaitsDelivery: true}, &eventv1.JobDiscarded{})

	path := filepath.Join(t.TempDir(), "open")
	w := openWork(t, path, l, Options{})
	catchUp(t, w, l)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	w = openWork(t, path, l, Options{})
	defer w.Close()
	if got := w.CorrectedJobs(); !slices.Equal(got, []string{"discarded"}) {
		t.Errorf("the undelivered corrections are %v", got)
	}
	for key, want := range []bool{true, false, false, true, false} {
		if got := w.Distrusted([]byte{byte(key)}, since); got != want {
			t.Errorf("worker %d is distrusted: %v", key, got)
		}
	}
}

func TestJobInSegmentsCountsOnceAndAgesWithItsSegment(t *testing.T) {
	l := memlog.New()
	path := filepath.Join(t.TempDir(), "open")
	w := openWork(t, path, l, Options{})
	write(t, l, "job-short", &eventv1.JobSubmitted{}, &eventv1.TaskVerified{})
	catchUp(t, w, l)
	if w.UsesSegments() {
		t.Error("an ordinary job has enabled cleanups")
	}
	write(t, l, "job-chain", &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{SegmentFuel: 1}})
	write(t, l, "job-segment", &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Segment: &eventv1.SegmentOf{}}})
	catchUp(t, w, l)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	w = openWork(t, path, l, Options{})
	defer w.Close()
	if oldest, _ := w.Oldest(); oldest != "segment" || w.Counts().OpenJobs != 1 || len(w.OpenJobs()) != 2 {
		t.Errorf("the oldest of %v is %q, and the counts are %+v", w.OpenJobs(), oldest, w.Counts())
	}
	write(t, l, "job-segment", &eventv1.TaskVerified{}, &eventv1.RefereeDecided{Again: true, Caught: [][]byte{{1}}})
	write(t, l, "job-chain", &eventv1.TaskVerified{})
	catchUp(t, w, l)
	if caught, _ := w.Caught(0); len(caught) != 1 || w.Counts().OpenJobs != 0 || !w.UsesSegments() {
		t.Errorf("caught: %x, counts: %+v, cleanups: %t", caught, w.Counts(), w.UsesSegments())
	}
}
