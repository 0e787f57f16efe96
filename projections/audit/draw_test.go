package audit_test

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/audit/audittest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// runJobsWithAllowance runs jobs that have an allowance, reveals the key of their draws, and runs
// one more job. Each drawn number passes through cheat, which may replace it.
func runJobsWithAllowance(t *testing.T, jobs int, cheat func(number uint64) uint64) (w *audittest.World, last string) {
	w = audittest.New(t)
	secret := []byte("secret")
	opening := uint32(0)
	open := func() {
		sum := allowance.KeyOf(secret, "n", opening+1).Commitment()
		cmd := &eventv1.OpenDraws{Commitment: sum[:]}
		if opening > 0 {
			last := allowance.KeyOf(secret, "n", opening)
			cmd.LastKey = last[:]
		}
		opening++
		w.Do(actors.Address{Room: actors.AllowanceType, ID: "n"}, &eventv1.Command{Kind: &eventv1.Command_OpenDraws{OpenDraws: cmd}})
	}
	w.Draw = func(s *job.State) *eventv1.Draw {
		number, _ := allowance.KeyOf(secret, "n", opening).Number(s.ID, s.Round)
		return &eventv1.Draw{
			Number: cheat(number), Balance: 6 * allowance.Wrong, Caution: 2, Opening: opening,
		}
	}
	open()
	for range jobs {
		w.Submitted(func(s *eventv1.SubmitJob) { s.Policy.MaxWrongPerMillion = 1000 })
		w.Work()
		w.Refereed()
	}
	open()
	last = w.Submitted(func(s *eventv1.SubmitJob) { s.Policy.MaxWrongPerMillion = 1000 })
	w.Work()
	w.Refereed()
	return w, last
}

func TestReplayVerifiesDraws(t *testing.T) {
	w, id := runJobsWithAllowance(t, 40, func(n uint64) uint64 { return n })
	r, err := audit.Replay(t.Context(), w.Log, audit.Options{})
	if err != nil || !r.Clean() || r.Evidence.Draws != 40 {
		t.Errorf("%+v, %v", r, err)
	}
	c := whatIf(t, w.Log, audit.WhatIfOptions{Alternatives: []audit.Alternative{
		standard("same", &eventv1.JobPolicy{}), standard("a tenth", &eventv1.JobPolicy{MaxWrongPerMillion: 100_000}),
	}})
	if same := c.Policies[0]; same.Account != c.Recorded || same.Changed+same.Resting != 0 || c.Recorded.Referee < 3 {
		t.Errorf("recorded %+v, simulated %+v", c.Recorded, same)
	}
	if cheap := c.Policies[1]; cheap.Referee != 0 || cheap.Resting != c.Recorded.Referee {
		t.Errorf("with a larger allowance: %+v", cheap)
	}
	if text := strings.Join(audit.Tell(explain(t, w, id)), "\n"); !strings.Contains(text, "The referee checks one in 4 verdicts like it") && !strings.Contains(text, "randomly selected for a check") {
		t.Errorf("the story does not mention the draw:\n%s", text)
	}
}

// The operator forges the draws so that no verdict is checked.
func TestReplayDetectsForgedDraws(t *testing.T) {
	w, _ := runJobsWithAllowance(t, 5, func(uint64) uint64 { return 1<<64 - 1 })
	r, err := audit.Replay(t.Context(), w.Log, audit.Options{})
	if err != nil || r.Divergences != 5 || r.Found[0].Kind != audit.Draw {
		t.Errorf("%+v, %v", r, err)
	}
}
