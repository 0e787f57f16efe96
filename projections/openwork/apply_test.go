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
