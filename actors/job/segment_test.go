package job_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// largeSegment returns a segment with a large state, for which the worker of slot 0 continues and that of slot 1 is new.
func largeSegment() *eventv1.JobSubmitted {
	f := submitted()
	f.Spec.Output = &eventv1.OutputSpec{MaxBytes: 1 << 30}
	f.Spec.Segment = &eventv1.SegmentOf{Job: id, Index: 1, SaveIntervalFuel: 1}
	f.Spec.Segment.Workers = []*eventv1.Party{{Worker: key(1)}, {Worker: key(99)}}
	return f
}

func TestLargeSegmentThatChangesHandsNeedsAThirdVote(t *testing.T) {
	twoAgree := func(t *testing.T) *story.Story {
		return story.Of(t, &job.EntityType, id).Given(largeSegment(), replicaFact(0, "x")).
			When(replicaCommand(1, "x")).
			Then(replicaFact(1, "x"), &eventv1.WaveOpened{
				Wave: 2, FirstSlot: 2, Slots: 1, Why: "lead 2 of 3, because the segment has changed hands",
			})
	}
	t.Run("it agrees", func(t *testing.T) {
		twoAgree(t).When(replicaCommand(2, "x")).ThenTypes("ReplicaReturned", "TaskVerified")
	})
	t.Run("one more accomplice does not outvote it", func(t *testing.T) {
		twoAgree(t).When(replicaCommand(2, "y")).ThenTypes("ReplicaReturned", "ConsensusMismatch", "WaveOpened").
			When(replicaCommand(3, "x")).ThenTypes("ReplicaReturned").
			When(workersLeft(4)).ThenTypes("ReplicaFailed", "ConsensusMismatch", "WaveOpened")
	})
	t.Run("its workers leave", func(t *testing.T) {
		twoAgree(t).When(workersLeft(2)).ThenTypes("ReplicaFailed", "WaveOpened")
	})
	t.Run("its workers fail", func(t *testing.T) {
		exhausted := &eventv1.RecordFailure{Slot: 2, Reason: eventv1.SlotFailure_SLOT_FAILURE_ATTEMPTS_EXHAUSTED}
		twoAgree(t).When(exhausted).ThenTypes("ReplicaFailed", "TaskVerified")
	})
	t.Run("the fleet has no third worker", func(t *testing.T) {
		twoAgree(t).When(&eventv1.RecordFailure{Slot: 2, Reason: noEligibleWorker}).ThenTypes("ReplicaFailed", "TaskVerified")
	})
}

func TestTwoVotesDecideOtherSegments(t *testing.T) {
	for name, edit := range map[string]func(*eventv1.JobSubmitted){
		"both workers continue":   func(f *eventv1.JobSubmitted) { f.Spec.Segment.Workers[1].Worker = key(2) },
		"the first draw":          func(f *eventv1.JobSubmitted) { f.Spec.Segment.Workers = nil },
		"short, or of rules 7":    func(f *eventv1.JobSubmitted) { f.Spec.Segment.SaveIntervalFuel = 0 },
		"endless, of small state": func(f *eventv1.JobSubmitted) { f.Spec.Output.MaxBytes = 16 << 20 },
		"at most two replicas":    func(f *eventv1.JobSubmitted) { f.Policy.MaxReplicas = 2 },
		"a margin of one":         func(f *eventv1.JobSubmitted) { f.Policy.Margin = 1 },
	} {
		t.Run(name, func(t *testing.T) {
			f := largeSegment()
			edit(f)
			story.Of(t, &job.EntityType, id).Given(f, replicaFact(0, "x")).
				When(replicaCommand(1, "x")).ThenTypes("ReplicaReturned", "TaskVerified")
		})
	}
}
