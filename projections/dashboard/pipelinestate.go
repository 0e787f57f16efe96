package dashboard

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func pipelineSummary(p *readmodel.Pipeline) string {
	switch p.State {
	case operatorv1.PipelineState_PIPELINE_STATE_RUNNING:
		s := fmt.Sprintf("Stage %d of %d: %s chunks done", p.Stage+1, max(1, p.Stages), newProgress(p.Chunks, p.Settled, 0).Text)
		if p.StageFailed > 0 {
			s += fmt.Sprintf(", %s of them failed", formatCount(p.StageFailed))
		}
		return s + "."
	case operatorv1.PipelineState_PIPELINE_STATE_COMPLETED:
		s := "Every chunk is verified. The output size is " + formatBytes(p.OutputBytes) + "."
		if p.Failed > 0 {
			s = fmt.Sprintf("Completed except for %s. The output size is %s.", phrase.Count(int(p.Failed), "failed chunk"), formatBytes(p.OutputBytes))
		}
		return s
	}
	return phrase.Clip(sanitize(titleCase(phrase.Of(p.State))+prefixed(" by ", p.By)+prefixed(": ", detailOf(p))), 400)
}

// detailOf returns the reason why a pipeline has stopped.
func detailOf(p *readmodel.Pipeline) string {
	if p.State != operatorv1.PipelineState_PIPELINE_STATE_FAILED { // A person has written the reason for a cancellation.
		return p.Detail
	}
	return pipeline.DescribeFailure(p.Detail)
}

// whyWaiting returns the reason why a running pipeline, or its newest open job, waits. It returns "" if none is known.
func (pg *pipelinePages) whyWaiting(ctx context.Context, p *readmodel.Pipeline) string {
	if awaitsChecks(&p.PipelineRow) {
		return "waiting for the referee to check a sample"
	}
	if p.MoreChunks && p.Settled == p.Chunks {
		return "waiting for the client to send more input"
	}
	reasons := []string{pg.whyJobWaits(ctx, p.ID)}
	if pg.tenants != nil {
		reasons = slices.Insert(reasons, 0, pg.tenants.WhyChunksWait(ctx, p.Tenant))
	}
	return strings.Join(slices.DeleteFunc(reasons, func(s string) bool { return s == "" }), "; ")
}

// waitReason matches the lines of a job's explanation that say why it waits. Released clients depend on these words too.
var waitReason = regexp.MustCompile(`^(waiting for|the event log is away|workers leave too early)`)

func (pg *pipelinePages) whyJobWaits(ctx context.Context, pipeline string) string {
	open, _, err := pg.model.Jobs(ctx, readmodel.JobQuery{
		Pipeline: pipeline,
		States:   []operatorv1.JobState{operatorv1.JobState_JOB_STATE_OPEN},
		Page:     readmodel.Page{Limit: 1},
	})
	if err != nil || len(open) == 0 { // The page's other queries report an error of the read model.
		return ""
	}
	j, err := pg.model.Job(ctx, open[0].ID)
	if err != nil {
		return ""
	}
	if j.Refereeing {
		return "waiting for the referee to compute a chunk"
	}
	lines := pg.explainJob.explain(ctx, awaitedJob(j))
	return strings.Join(slices.DeleteFunc(lines, func(line string) bool { return !waitReason.MatchString(line) }), "; ")
}
