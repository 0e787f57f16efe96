package workcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// announceBound prints and returns the cost of the bound that a submitted spec requests, if any.
//
// An orchestrator without samples refuses a bound, unless its policy has an allowance. It then lowers that allowance,
// which promises less, so the user is warned even with --json.
func announceBound(ctx context.Context, a *core.App, api *core.Client, id string, spec *eventv1.PipelineSpec) string {
	if sample.LeastBound(spec) == 0 {
		return ""
	}
	res, err := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id})
	switch p := res.GetPipeline(); {
	case err != nil:
		warn(a, fmt.Sprintf("the orchestrator has not confirmed the bound: %s", err))
	case p.GetRequestedMaxWrongPerMillion() == 0:
		warn(a, "this run has no bound: an orchestrator of an earlier release has taken --max-wrong-per-million as an allowance, "+
			"which limits only the average over many jobs; upgrade it")
	case p.Estimate != "":
		a.Logf("%s", p.Estimate)
	}
	return res.GetPipeline().GetEstimate()
}

// warn prints a warning to stderr, as an object with --json, and adds it to the notes.
func warn(a *core.App, text string) {
	a.Notes = append(a.Notes, text)
	a.Logf("warning: %s", text)
	if a.JSON {
		line, _ := json.Marshal(map[string]string{"warning": text}) // Strings can always be encoded.
		a.LogLine(string(line))
	}
}

// Checks is the part of a --json output that says how well a pipeline was checked.
type Checks struct {
	Statement string          `json:"statement,omitempty"`
	Sample    json.RawMessage `json:"sample,omitempty"` // a SampleReport
}

func checksOf(p *operatorv1.Pipeline) Checks {
	c := Checks{Statement: statementOf(p)}
	if p.Sample != nil {
		// A report has only numbers, which can always be encoded.
		c.Sample, _ = protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(p.Sample)
	}
	return c
}

// statementOf says how well a pipeline was checked. It is empty unless the pipeline has ended. An orchestrator of an
// earlier release takes no sample and makes no statement.
func statementOf(p *operatorv1.Pipeline) string {
	switch p.GetState() {
	case operatorv1.PipelineState_PIPELINE_STATE_COMPLETED:
		return cmp.Or(p.Statement, sample.Statement(nil))
	case operatorv1.PipelineState_PIPELINE_STATE_FAILED, operatorv1.PipelineState_PIPELINE_STATE_CANCELLED:
		return cmp.Or(p.Statement, sample.Unfinished(nil))
	}
	return ""
}

// printStatement prints the statement of a pipeline that has ended to stderr. p may be nil.
func printStatement(a *core.App, p *operatorv1.Pipeline) {
	if text := statementOf(p); text != "" {
		a.Logf("%s", text)
	}
	unchecked := func(s *eventv1.StageSample) bool { return s.MaxWrongPerMillion > sample.WeakestBound }
	if slices.ContainsFunc(p.GetSample().GetStages(), unchecked) {
		a.Logf("warning: the referee had no time for enough checks: --max-wrong-per-million makes a run wait for it, " +
			"and an operator can add trusted workers with serve --referee")
	}
}

// endedPipeline returns a pipeline, or nil unless it is known to have ended.
func endedPipeline(ctx context.Context, api *core.Client, id string) *operatorv1.Pipeline {
	res, err := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id})
	if err != nil || res.Pipeline.GetState() == operatorv1.PipelineState_PIPELINE_STATE_RUNNING {
		return nil
	}
	return res.Pipeline
}

// refereeProgress returns a suffix for the progress of a stage that has all its results and is still being checked.
func refereeProgress(p *operatorv1.Pipeline) string {
	if p.State != operatorv1.PipelineState_PIPELINE_STATE_RUNNING || p.Sample == nil || p.Settled < p.Chunks ||
		p.MoreChunks {
		return ""
	}
	text := fmt.Sprintf(", waiting for the referee: %d checked", p.Sample.Checked)
	if p.Sample.Recomputed > 0 {
		text += fmt.Sprintf(", %d recomputed", p.Sample.Recomputed)
	}
	return text
}
