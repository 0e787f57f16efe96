package assignment_test

import (
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	workersCrashed = eventv1.SlotFailure_SLOT_FAILURE_WORKERS_CRASHED
	workersLeft    = eventv1.SlotFailure_SLOT_FAILURE_WORKERS_LEFT
)

// afterDepartures assigns a slot with five attempts until it fails, or next returns nil for a worker that stays.
func afterDepartures(t *testing.T, reason eventv1.StripReason, next func(attempt uint32) *eventv1.Departure) assignment.State {
	s := assignment.EntityType.Zero(slot)
	apply := func(cmd proto.Message) {
		d, err := assignment.Decide(s, story.Command(0, cmd))
		for i := 0; err == nil && i < len(d.Facts); i++ {
			s, err = assignment.Evolve(s, d.Facts[i])
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for !assignment.Done(s) {
		c := dispatch(byte(s.Attempt))
		c.MaxAttempts = 5
		apply(c)
		x := next(s.Attempt)
		if x == nil {
			break
		}
		apply(&eventv1.StripSlot{Token: s.Token, Reason: reason, Departure: x})
	}
	return s
}

func TestEndlessDeparturesFailTheSlot(t *testing.T) {
	alike := []uint32{2000, 3000, 2500}
	scattered := []uint32{300, 9000, 2000}
	for name, c := range map[string]struct {
		elapsedMs         []uint32
		earlierMs         uint32
		queued, announced bool
		want              eventv1.SlotFailure
		attempts          uint32
	}{
		"crashes of long sessions":       {elapsedMs: scattered, earlierMs: 600_000, want: workersCrashed, attempts: 10},
		"crashes after each reconnect":   {elapsedMs: alike, want: workersCrashed, attempts: 10},
		"crashes while it is queued":     {elapsedMs: alike, queued: true, want: workersCrashed, attempts: 20},
		"short sessions":                 {elapsedMs: scattered, want: workersLeft, attempts: 50},
		"announced departures":           {elapsedMs: alike, announced: true, want: workersLeft, attempts: 50},
		"short sessions while it queues": {elapsedMs: scattered, queued: true, want: workersLeft, attempts: 1000},
	} {
		reason := dropped
		if c.announced {
			reason = eventv1.StripReason_STRIP_REASON_DRAINED
		}
		s := afterDepartures(t, reason, func(attempt uint32) *eventv1.Departure {
			ms := c.elapsedMs[attempt%3]
			return &eventv1.Departure{Started: !c.queued, ElapsedMs: ms, ConnectedMs: c.earlierMs + ms}
		})
		if s.Failure != c.want || s.Attempt != c.attempts {
			t.Errorf("%s: %v after %d attempts, want %v after %d", name, s.Failure, s.Attempt, c.want, c.attempts)
		}
	}
}

// A job needs two failed slots to become a dead letter.
func TestRandomDeparturesRarelyFailASlot(t *testing.T) {
	const meanMs, slots = 300_000, 5000
	rng := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct{ taskMs, mayFail int }{{taskMs: meanMs / 3}, {taskMs: 2 * meanMs, mayFail: slots / 500}} {
		failed := 0
		for range slots {
			s := afterDepartures(t, dropped, func(uint32) *eventv1.Departure {
				ms := uint32(rng.ExpFloat64() * meanMs)
				if int(ms) > c.taskMs {
					return nil
				}
				return &eventv1.Departure{Started: true, ElapsedMs: ms, ConnectedMs: ms + uint32(rng.ExpFloat64()*meanMs)}
			})
			if assignment.Done(s) {
				failed++
			}
		}
		t.Logf("tasks of %d ms: %d of %d slots failed", c.taskMs, failed, slots)
		if failed > c.mayFail {
			t.Errorf("want at most %d", c.mayFail)
		}
	}
}

func lateResult(attempt uint32) *eventv1.ReturnResult {
	c := result(attempt)
	c.Attestation = make([]byte, 64)
	c.Late = true
	return c
}

func TestOnlyTheFirstResultOfAWorkerCounts(t *testing.T) {
	twice := func() *story.Story {
		return story.Of(t, &assignment.EntityType, slot).Given(dispatched(1, 1), stripped(1, dropped, false), dispatched(2, 1))
	}
	twice().When(lateResult(1)).ThenTypes("AssignmentStripped", "AssignmentDispatched", "ResultReturned").
		When(lateResult(1)).Refuses(assignment.ErrDuplicate).
		When(result(2)).Refuses(assignment.ErrClosed)
	twice().When(result(2)).When(lateResult(1)).Refuses(assignment.ErrClosed)

	invalid := result(2)
	invalid.Reject = checksum
	twice().When(invalid).When(lateResult(1)).Refuses(assignment.ErrStaleToken)
}

func TestLateResultNeedsASignatureAndALapsedAttempt(t *testing.T) {
	unsigned := lateResult(1)
	unsigned.Attestation = nil
	invalid := lateResult(1)
	invalid.Reject = checksum
	story.Of(t, &assignment.EntityType, slot).Given(dispatched(1, 1), stripped(1, dropped, false)).
		When(unsigned).Refuses(assignment.ErrStaleToken).
		When(invalid).Refuses(assignment.ErrStaleToken).
		When(lateResult(1)).ThenTypes("AssignmentDispatched", "ResultReturned")
	story.Of(t, &assignment.EntityType, slot).Given(dispatched(1, 1), stripped(1, eventv1.StripReason_STRIP_REASON_DRAINED, false)).
		When(lateResult(1)).Refuses(assignment.ErrStaleToken)
}
