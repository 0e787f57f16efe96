package host

import (
	"context"
	"crypto/sha256"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A spottingReferee identifies a wrong accepted result from a spot check.
type spottingReferee struct {
	honestReferee
	parts bool
}

func (s spottingReferee) HasSpots(context.Context, *eventv1.JobSpec) bool { return s.parts }

func (s spottingReferee) Spot(_ context.Context, _ *eventv1.JobSpec, accepted actors.Candidate, seed []byte) *eventv1.RecordReferee {
	if right := sha256.Sum256([]byte("right")); [32]byte(accepted.Output.Sha256) != right || len(seed) != job.SeedSize {
		return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED, RefutedSlots: accepted.Slots}
	}
	return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT}
}

// Two workers that agree on a wrong result win the vote, and a spot check corrects the verdict.
func TestSpotChecksCorrectCollusion(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name             string
		says             string
		parts            bool
		verdicts, looked int
	}{
		{"wrong result", "wrong", true, 2, 2},
		{"right result", "right", true, 1, 1},
		{"a module without parts", "wrong", false, 1, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, memlog.New(), func(cfg *Config) {
					withRingers(policy.PerMillion)(cfg)
					cfg.Referee = spottingReferee{parts: c.parts}
				})
				f.onDeliver = func(task actors.Task) { f.finish(task, c.says) }
				f.host.Start(t.Context(), Open{})
				f.addWorkers(2)
				id := f.submitRefereed(1)
				for range c.verdicts {
					<-f.decided
				}
				synctest.Wait()
				s := f.state(id)
				if s.Phase != job.Verified || s.Verdict.Corrects != (c.verdicts > 1) || s.Refereeing {
					t.Errorf("job is %v: %v", s.Phase, s.Verdict)
				}
				if got := eventTypes(t, f.log, events.Filter{Types: []string{"RefereeDecided"}}); len(got) != c.looked {
					t.Errorf("the referee ran %d times, want %d", len(got), c.looked)
				}
				f.closeInBubble()
			})
		})
	}
}
