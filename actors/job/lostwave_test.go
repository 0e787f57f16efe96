package job_test

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func workersLeft(slot uint32) *eventv1.RecordFailure {
	return &eventv1.RecordFailure{Slot: slot, Reason: eventv1.SlotFailure_SLOT_FAILURE_WORKERS_LEFT}
}

func TestDeparturesMustEndTwoSlotsToEndAJob(t *testing.T) {
	single := submitted()
	single.Slots = 1
	s := story.Of(t, &job.EntityType, id).Given(single).
		When(workersLeft(0)).ThenTypes("ReplicaFailed", "WaveOpened").
		When(workersLeft(1)).ThenTypes("ReplicaFailed", "JobDeadLettered").State().(job.State)
	if d := s.DeadLetter.Detail; !strings.Contains(d, "no worker stayed") || !strings.Contains(d, "--chunk-size") {
		t.Errorf("the detail lacks the cause or the remedy: %s", d)
	}
}

func TestDeparturesDoNotEndAJobThatAWorkerHasComputed(t *testing.T) {
	story.Of(t, &job.EntityType, id).Given(submitted(), replicaFact(0, "x")).
		When(workersLeft(1)).ThenTypes("ReplicaFailed", "WaveOpened").
		When(workersLeft(2)).ThenTypes("ReplicaFailed", "WaveOpened").
		When(workersLeft(3)).ThenTypes("ReplicaFailed", "RefereeRequested").
		When(referee("x")).ThenTypes("RefereeDecided", "TaskVerified")
}
