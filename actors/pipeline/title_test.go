package pipeline

import (
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestTitleIsRefusedUntilAllMembersAreUpgraded(t *testing.T) {
	stages := []*eventv1.StageSpec{{}, {Template: &eventv1.JobSpec{Title: "Primes"}}}
	submit := &eventv1.SubmitPipeline{Spec: &eventv1.PipelineSpec{Stages: stages}}
	if err := downgradeSubmitPipeline(submit, 5); !errors.Is(err, declare.ErrUpgrading) {
		t.Errorf("got %v, want ErrUpgrading", err)
	}
}
