package dispatch_test

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The operator's referee machines take only checks, and no other worker takes one.
func TestChecksGoOnlyToRefereeMachines(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	own := worker("own")
	own.Referee = true
	check := seek("check", 0)
	check.Spec.Kind = eventv1.JobKind_JOB_KIND_CHECK
	m.Seek(check)
	m.Ready(worker("other"))
	if placed := m.Match(0, 0, 9); len(placed) > 0 {
		t.Fatalf("placed %s", formatPlacements(placed))
	}
	if why := strings.Join(m.Explain("check"), "\n"); !strings.Contains(why, "1 not among the operator's referee machines") {
		t.Error(why)
	}
	m.Gone([]byte("other"))
	m.Ready(own)
	m.Seek(seek("plain", 0))
	if placed := m.Match(0, 0, 9); len(placed) != 1 || placed[0].Job != "check" {
		t.Errorf("placed %s", formatPlacements(placed))
	}
	if why := strings.Join(m.Explain("plain"), "\n"); !strings.Contains(why, "1 reserved for the referee's checks") {
		t.Error(why)
	}
}

// A check that is addressed to one worker waits for that worker, even after the worker has lost the
// slot.
func TestTargetedCheckWaitsForItsWorker(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	own := worker("own")
	own.Referee = true
	for _, w := range []dispatch.Worker{own, worker("a"), worker("b")} {
		m.Ready(w)
	}
	check := seek("check", 0)
	check.Spec.Kind, check.Spec.Only = eventv1.JobKind_JOB_KIND_CHECK, []byte("c")
	m.Seek(check)
	if placed := m.Match(0, 0, 9); len(placed) > 0 {
		t.Fatalf("placed %s", formatPlacements(placed))
	}
	if why := strings.Join(m.Explain("check"), "\n"); !strings.Contains(why, "2 not the worker that this check is addressed to") {
		t.Error(why)
	}
	m.Ready(worker("c"))
	for range 2 {
		placed := m.Match(0, 0, 9)
		if len(placed) != 1 || string(placed[0].Dispatch.Worker) != "c" {
			t.Fatalf("placed %s", formatPlacements(placed))
		}
		m.Release(actors.Release{Job: "check", Holder: actors.Holder{Worker: []byte("c")}})
		check.Excluded = [][]byte{[]byte("c")}
		m.Seek(check)
	}
}
