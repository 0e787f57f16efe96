package collusion

import (
	"fmt"
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Of 100 jobs, one key has every first slot, and another has every other second slot.
func TestStrategiesLieAsOftenAsTheyShould(t *testing.T) {
	for name, want := range map[string]int{
		"silent": 0, "always": 100, "together": 50, "sleepers": 10, "one lie": 1, "below bound": 4, "above bound": 5,
	} {
		s, err := Find(name)
		if err != nil {
			t.Fatal(err)
		}
		p := NewParty(s, Target{Chunks: 100, Replicas: 2, Bound: 50_000})
		lies := 0
		for n := range 100 {
			first := Task{Job: fmt.Sprint(n), Key: "a"}
			p.Receive(first, float64(n)/100)
			if n%2 == 0 {
				p.Receive(Task{Job: first.Job, Slot: 1, Key: "b"}, float64(n)/100)
			}
			if p.Answer(first) {
				lies++
			}
		}
		if lies != want || p.HeldJobs() != 50 {
			t.Errorf("%s: %d lies and %d held jobs, want %d and 50", name, lies, p.HeldJobs(), want)
		}
	}
}

func TestLostTaskIsNotHeld(t *testing.T) {
	p := NewParty(Strategy{Lies: Together, HandsBack: true}, Target{Chunks: 1, Replicas: 2})
	first := Task{Key: "a"}
	second := Task{Slot: 1, Key: "b"}
	p.Receive(first, 0)
	p.Lose(first)
	if p.Receive(second, 0) || !p.HandsBack(second) || p.HeldJobs() > 0 {
		t.Error("the colluders act as if they held both replicas")
	}
}

// The statement says "fewer than", and its bound of one chunk in three is rounded up.
func TestReachingTheBoundRefutesIt(t *testing.T) {
	r := &eventv1.SampleReport{Chunks: 30, Sampled: 7, MaxWrongPerMillion: 333_334}
	if Refutes(r, 9) || !Refutes(r, 10) || Refutes(nil, 30) {
		t.Errorf("9 wrong: %v; 10 wrong: %v; no statement: %v", Refutes(r, 9), Refutes(r, 10), Refutes(nil, 30))
	}
}
