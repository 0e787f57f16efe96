package sample

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestRecomputationOfReusedJobHasItsPipelinesTitle(t *testing.T) {
	for _, title := range []string{"", "Today"} {
		x := actors.RecomputeChunks{Work: &eventv1.StageSpec{Template: &eventv1.JobSpec{Title: title}}}
		if got := RecomputationSpec(x, actors.Recomputation{}, &eventv1.JobSpec{Title: "Earlier"}).Title; got != title {
			t.Errorf("the title is %q, want %q", got, title)
		}
	}
}
