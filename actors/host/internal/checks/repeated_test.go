package checks

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestNewPipelineInheritsNothingFromADroppedOne(t *testing.T) {
	c := New(Config{}, nil)
	for _, id := range []string{"repeated", "other"} {
		c.FuelClaims.histories.Add(stageID{pipeline: id, stage: 1}, sample.FuelHistory{})
		c.Referees.failing.Add(runOf(&eventv1.JobSpec{Pipeline: id}), struct{}{})
	}
	c.Observe(actors.PipelineAddress("repeated"), []events.Fact{&eventv1.PipelineSubmitted{}})
	stages, failing := c.FuelClaims.histories.Keys(), c.Referees.failing.Keys()
	if len(stages) != 1 || stages[0].pipeline != "other" || len(failing) != 1 || failing[0] != "other" {
		t.Errorf("histories remain for %v, and failures for %v", stages, failing)
	}
}
