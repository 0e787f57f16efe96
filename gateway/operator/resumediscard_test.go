package operator_test

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestResumptionDiscardsAllOfItsDeadLetters(t *testing.T) {
	soaktest.SkipShort(t)
	const chunks = 1030 // exceeds the commands that a pipeline may have in flight
	w := operatortest.Start(t, configWithTokens())
	w.Do(operatortest.Trap)
	p := submitTexts(t, w, &eventv1.PipelineSpec{MaxFailures: chunks - 1, NoReuse: true}, strings.Repeat("a ", chunks))
	p.awaitState(failedPipeline, chunks)
	w.Do(operatortest.Echo)
	if _, err := p.outcomes("alice").ResumePipeline(t.Context(), &operatorv1.ResumePipelineRequest{Id: p.id}); err != nil {
		t.Fatal(err)
	}
	p.awaitState(completedPipeline, chunks)
	for chunk := range uint32(chunks) {
		state, _, err := w.Host.Inspect(t.Context(), actors.JobAddress(pipeline.ChunkJobID(p.id, true, 0, chunk)))
		if err != nil {
			t.Fatal(err)
		}
		if phase := state.(job.State).Phase; phase != job.Discarded {
			t.Fatalf("the first job of chunk %d is %v", chunk, phase)
		}
	}
}
