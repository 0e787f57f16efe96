package ringer

import (
	"fmt"
	"testing"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestChoiceIsSecret checks that the requested share of jobs is selected, and that different keys
// select independently.
func TestChoiceIsSecret(t *testing.T) {
	soaktest.SkipShort(t)
	one, two := NewKey([]byte("one")), NewKey([]byte("two"))
	const n, share = 100_000, 10_000
	var byOne, byTwo, both int
	for i := range n {
		id := events.DeriveEntityID(fmt.Append(nil, i))
		a, b := one.Chooses(id, share), two.Chooses(id, share)
		if a != one.Chooses(id, share) {
			t.Fatal("Chooses is not deterministic")
		}
		if a && !one.Chooses(id, share*2) {
			t.Fatal("a larger share leaves out a job of the smaller")
		}
		if one.Chooses(id, 0) || !one.Chooses(id, policy.PerMillion) {
			t.Fatal("a share of 0 must select no job, and a share of a million every job")
		}
		for _, c := range []struct {
			yes bool
			n   *int
		}{{a, &byOne}, {b, &byTwo}, {a && b, &both}} {
			if c.yes {
				*c.n++
			}
		}
	}
	for _, got := range []int{byOne, byTwo} {
		if got < 850 || got > 1150 {
			t.Errorf("%d of %d are chosen, want about 1000", got, n)
		}
	}
	if both > 40 {
		t.Errorf("two keys share %d of their choices, want about 10", both)
	}
}

// BenchmarkChoice measures the cost of the selection, which runs for every verified job.
func BenchmarkChoice(b *testing.B) {
	k := NewKey([]byte("one"))
	id := events.DeriveEntityID([]byte("job"))
	b.ReportAllocs()
	for b.Loop() {
		k.Chooses(id, 10_000)
	}
}

func TestRingerStaysInThePoolOfItsOriginal(t *testing.T) {
	spec, _ := specOf(&job.State{Spec: &eventv1.JobSpec{Pool: "office"}, Verdict: &eventv1.TaskVerified{}})
	if spec.Pool != "office" {
		t.Errorf("the ringer's pool is %q", spec.Pool)
	}
}

func TestRingerHasTheTitleOfItsOriginal(t *testing.T) {
	spec, _ := specOf(&job.State{Spec: &eventv1.JobSpec{Title: "Primes"}, Verdict: &eventv1.TaskVerified{}})
	if spec.Title != "Primes" {
		t.Errorf("the ringer's title is %q", spec.Title)
	}
}
