package gateway_test

import (
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestDepartureUsesNoAttemptAndKeepsResultsValid(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *gateway.Config, _ *gateway.Deps) { c.DropGrace = time.Millisecond })
	w, _ := r.join(t, nil)
	jobs := []string{"a", "b", "c", "d", "e", "f", "g", "h", "i"}
	var tokens []uint64
	for _, job := range jobs {
		m, _ := w.assign(job, r.spec(t, []byte(job)))
		tokens = append(tokens, m.GetToken())
	}
	_ = w.conn.Close()
	var started []bool
	for _, job := range jobs {
		f := factOf[*eventv1.AssignmentStripped](t, r.host, actors.SlotAddress(job, 0), nil)
		if f.Counts || f.Departure == nil {
			t.Errorf("job %s: %v", job, f)
		}
		started = append(started, f.Departure.GetStarted())
	}
	if queued := slices.Index(started, false); queued < 1 || slices.Contains(started[queued:], true) {
		t.Errorf("started: %v, want only the oldest tasks", started)
	}

	if _, resume := r.join(t, nil, tokens...); len(resume) > 0 {
		t.Errorf("another worker has resumed %v", resume)
	}
	r.gw.Recall(w.public(), tokens[0], "the slot has closed")
	if _, resume := r.join(t, w.key, tokens...); !slices.Equal(resume, tokens[1:]) {
		t.Errorf("resumed %v, want %v", resume, tokens[1:])
	}
}

func TestResultAfterATimeoutIsAcceptedInTheSameSession(t *testing.T) {
	t.Parallel()
	f := newFlakyWorker(t, 0)
	m, _ := f.w.assign("job", f.rig.spec(t, []byte("a")))
	f.expire(m)
	f.finish(m)
}
