package job

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxFailedSlots is the number of failed slots after which a job that has a result, and whose other
// workers keep leaving, is left to the referee.
const maxFailedSlots = 3

// afterLostWave returns the fact that follows a lost wave, which is usually a dead letter. Departures
// are weaker evidence than failures, since chance or an attacker can end one slot with them. They
// end a job only if they have ended two slots, and no worker has been able to compute it.
func (b ballot) afterLostWave() events.Fact {
	const why = "the workers left without a result"
	_, failed := b.round.results(nil)
	standard := kindOf(b.spec) == eventv1.JobKind_JOB_KIND_STANDARD
	contentLost := b.round.waveHas(eventv1.SlotFailure_SLOT_FAILURE_CONTENT_LOST)
	switch {
	case !b.round.hasDepartures() || !standard || contentLost:
	case failed < 2, b.round.hasResult() && failed < maxFailedSlots:
		return &eventv1.WaveOpened{Wave: b.round.wave + 1, FirstSlot: b.round.nextSlot(), Slots: 1, Why: why}
	case b.round.hasResult() && mayAskReferee(b.policy):
		return &eventv1.RefereeRequested{Why: why}
	}
	return &eventv1.JobDeadLettered{
		Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_DELIVERY_EXHAUSTED,
		Detail: b.round.whyWaveLost(),
		AtUs:   b.atUs,
	}
}

// hasDepartures reports whether a slot of the wave has failed because its workers left.
func (rd round) hasDepartures() bool {
	return rd.waveHas(eventv1.SlotFailure_SLOT_FAILURE_WORKERS_CRASHED) || rd.waveHas(eventv1.SlotFailure_SLOT_FAILURE_WORKERS_LEFT)
}

// lacksAbleWorker reports whether all slots of the wave have failed, and no further one would be opened.
func (rd round) lacksAbleWorker() bool {
	_, failed := rd.results(nil)
	hasNotFailed := func(slot Slot) bool { return slot.Phase != SlotFailed }
	return !slices.ContainsFunc(rd.slots[rd.waveFirst-rd.first:], hasNotFailed) && (!rd.hasDepartures() || failed >= maxFailedSlots)
}

// lostOnlyAddedVote reports whether the results decide the job, although the wave for the vote that [segment.Margin] has
// added is lost. A worker that fails on purpose gains nothing, because it could agree instead.
func (b ballot) lostOnlyAddedVote() bool {
	results, _ := b.round.results(nil)
	v := b.round.tally(b.spec, b.policy)
	return segment.Margin(b.spec, b.policy, results) > b.policy.GetMargin() && v.Winner() != nil
}

const smallerChunks = "use smaller chunks (--chunk-size)"

// whyWaveLost returns the detail of the dead letter for a lost wave. The wording is recorded and must not change.
func (rd round) whyWaveLost() string {
	const remedy = smallerChunks + ", or connect workers that stay longer"
	switch {
	case rd.waveHas(eventv1.SlotFailure_SLOT_FAILURE_CONTENT_LOST):
		return "the job's input, module or shared data is damaged or missing in the blob store; " +
			"submit the work again, which uploads it"
	case rd.waveHas(eventv1.SlotFailure_SLOT_FAILURE_OUTPUT_TOO_LARGE):
		return "the output is larger than the worker can return, which is 64 MiB for a browser tab or an earlier release; " +
			"connect current native workers, or " + smallerChunks
	case rd.waveHas(eventv1.SlotFailure_SLOT_FAILURE_WORKERS_LEFT):
		return "no worker stayed connected long enough to finish the chunk; " + remedy
	case rd.waveHas(eventv1.SlotFailure_SLOT_FAILURE_WORKERS_CRASHED):
		return "one worker after another lost its connection early in the task or at the same point of it; " +
			"if the module crashes them, reduce its memory or raise --min-tier; if they do not stay long enough, " + remedy
	}
	return fmt.Sprintf("wave %d lost all its slots", rd.wave)
}
