package submit

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// AnnounceBound prints and returns the cost of the bound that a submitted spec requests, if any.
//
// An orchestrator without samples refuses a bound, unless its policy has an allowance. It then lowers that allowance,
// which promises less, so the user is warned even with --json.
func AnnounceBound(ctx context.Context, ws *Workspace, api *Remote, id string, spec *eventv1.PipelineSpec) string {
	if sample.LeastBound(spec) == 0 {
		return ""
	}
	res, err := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id})
	switch p := res.GetPipeline(); {
	case err != nil:
		ws.Warn(fmt.Sprintf("the orchestrator has not confirmed the bound: %s", err))
	case p.GetRequestedMaxWrongPerMillion() == 0:
		ws.Warn("this run has no bound: an orchestrator of an earlier release has taken --max-wrong-per-million as an allowance, " +
			"which limits only the average over many jobs; upgrade it")
	case p.Estimate != "":
		ws.Logf("%s", p.Estimate)
	}
	return res.GetPipeline().GetEstimate()
}

// Checks is the part of a --json output that says how well a pipeline was checked.
type Checks struct {
	Statement string          `json:"statement,omitempty"`
	Sample    json.RawMessage `json:"sample,omitempty"` // a SampleReport

	// Unchecked says that the pipeline is still running, and that its first check should end at about CheckDue.
	// WaitCommand waits for that, and writes the output again.
	Unchecked   bool      `json:"unchecked,omitempty"`
	CheckDue    time.Time `json:"check_due,omitzero"`
	WaitCommand string    `json:"wait_command,omitempty"`
	// Changed says that a copy of the output which was taken unchecked is wrong.
	Changed bool `json:"unchecked_output_changed,omitempty"`
}

// ChecksOf returns the statement and the sample of a pipeline.
func ChecksOf(p *operatorv1.Pipeline) Checks {
	c := Checks{Statement: StatementOf(p), Unchecked: IsUnchecked(p), Changed: p.UncheckedOutputChanged}
	if c.Unchecked {
		c.CheckDue = time.UnixMicro(p.CheckDueUs).UTC().Truncate(time.Second)
	}
	if p.Sample != nil {
		// A report has only numbers, which can always be encoded.
		c.Sample, _ = protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(p.Sample)
	}
	return c
}

// StatementOf says how well a pipeline was checked. It is empty unless the pipeline has ended, offers its outputs
// unchecked, or has changed them since. An orchestrator of an earlier release takes no sample and makes no statement.
func StatementOf(p *operatorv1.Pipeline) string {
	switch p.GetState() {
	case operatorv1.PipelineState_PIPELINE_STATE_COMPLETED:
		return cmp.Or(p.Statement, sample.Statement(nil))
	case operatorv1.PipelineState_PIPELINE_STATE_FAILED, operatorv1.PipelineState_PIPELINE_STATE_CANCELLED:
		return cmp.Or(p.Statement, sample.Unfinished(nil))
	}
	switch {
	case IsUnchecked(p):
		return sample.Pending(time.Until(time.UnixMicro(p.CheckDueUs)))
	case p.GetUncheckedOutputChanged():
		return sample.Changed
	}
	return ""
}

// LogStatement prints the result of StatementOf to stderr. p may be nil.
func LogStatement(ws *Workspace, p *operatorv1.Pipeline) {
	if text := StatementOf(p); text != "" {
		ws.Logf("%s", text)
	}
	unchecked := func(s *eventv1.StageSample) bool { return s.MaxWrongPerMillion > sample.WeakestBound }
	if slices.ContainsFunc(p.GetSample().GetStages(), unchecked) {
		ws.Logf("warning: the referee had no time for enough checks: --max-wrong-per-million makes a run wait for it, " +
			"and an operator can add trusted workers with serve --referee")
	}
}

// EndedPipeline returns a pipeline, or nil unless it is known to have ended.
func EndedPipeline(ctx context.Context, api *Remote, id string) *operatorv1.Pipeline {
	res, err := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id})
	if err != nil || res.Pipeline.GetState() == operatorv1.PipelineState_PIPELINE_STATE_RUNNING {
		return nil
	}
	return res.Pipeline
}
