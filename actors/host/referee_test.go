package host

import (
	"context"
	"crypto/sha256"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A refutingReferee identifies wrong results from a part of the chunk, if parts is set.
type refutingReferee struct {
	honestReferee
	parts bool
}

func (f refutingReferee) Refute(_ context.Context, _ *eventv1.JobSpec, candidates []actors.Candidate) *eventv1.RecordReferee {
	if !f.parts {
		return nil
	}
	answer := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED}
	right := sha256.Sum256([]byte("right"))
	for _, c := range candidates {
		if [32]byte(c.Output.Sha256) != right {
			answer.RefutedSlots = append(answer.RefutedSlots, c.Slots...)
		}
	}
	slices.Sort(answer.RefutedSlots)
	return answer
}

// A dispute starts with a part of the chunk if the referee can compute one. The whole chunk is run
// if that part does not decide.
func TestDisputeTriesRefutationFirst(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name             string
		parts            bool
		workers, answers int
	}{
		{"the part decides", true, 3, 1},
		{"the part does not decide", true, 2, 2},
		{"the module has no parts", false, 3, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, memlog.New(), func(cfg *Config) { cfg.Referee = refutingReferee{parts: c.parts} })
				f.answerTasks(string(key(1)))
				f.host.Start(t.Context(), Open{})
				f.addWorkers(c.workers)
				id, cmd := submission(1)
				p := cmd.GetSubmitJob().Policy
				p.Referee, p.Redundancy, p.MaxReplicas = eventv1.RefereeMode_REFEREE_MODE_ON_NO_QUORUM, uint32(c.workers), uint32(c.workers)
				if _, err := f.host.Do(t.Context(), actors.JobAddress(id), cmd); err != nil {
					t.Fatal(err)
				}
				<-f.decided
				s := f.state(id)
				if s.Phase != job.Verified || s.Verdict.Basis != eventv1.VerdictBasis_VERDICT_BASIS_REFEREE ||
					len(s.Verdict.Agreeing) != c.workers-1 || len(s.Verdict.Contradicted) != 1 {
					t.Errorf("job is %v: %v", s.Phase, s.Verdict)
				}
				if got := eventTypes(t, f.log, events.Filter{Types: []string{"RefereeDecided"}}); len(got) != c.answers {
					t.Errorf("the referee replied %d times, want %d", len(got), c.answers)
				}
				f.closeInBubble()
			})
		})
	}
}
