package workcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxReportedFailures is the number of failed chunks that a command describes when its pipeline ends.
const maxReportedFailures = 20

func pipelineFailures(a *core.App) *cobra.Command {
	var p core.Paging
	c := &cobra.Command{
		Use: "failures PIPELINE", Short: "List the failed chunks of a pipeline with their input and standard error", Args: cobra.ExactArgs(1),
		Example: "  shardy pipeline failures 01k9x2",
		RunE: core.RunWithID(a, (*core.Client).ResolvePipeline, func(ctx context.Context, api *core.Client, id string) error {
			rows, next, err := core.FetchPages(ctx, p, func(ctx context.Context, size uint32, token string) ([]*operatorv1.FailedChunk, string, error) {
				res, err := api.ListFailedChunks(ctx, &operatorv1.ListFailedChunksRequest{Id: id, PageSize: size, PageToken: token})
				return res.GetChunks(), res.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return core.PrintList(a, "failed_chunks", rows, next, "STAGE CHUNK INPUT JOB CAUSE STDERR", func(c *operatorv1.FailedChunk) []any {
				text := strings.TrimRight(c.Stderr, "\r\n")
				return []any{c.Stage + 1, c.Chunk, c.Origin, c.Job, c.Cause, text[strings.LastIndexByte(text, '\n')+1:]}
			})
		}),
	}
	p.AddFlags(c)
	return c
}

// A failureReport tells the user which chunks of an ended pipeline have failed, and how to go on.
type failureReport struct {
	app      *core.App
	api      *core.Client
	pipeline *operatorv1.Pipeline
	output   outputFlags // how the user has asked for the output
}

// print describes the first failed chunks and, unless the pipeline has completed, the next steps.
func (r failureReport) print(ctx context.Context) {
	a, p := r.app, r.pipeline
	var failed []*operatorv1.FailedChunk
	if p.Failed > 0 {
		res, err := r.api.ListFailedChunks(ctx, &operatorv1.ListFailedChunksRequest{Id: p.Id, PageSize: maxReportedFailures})
		if err != nil { // An orchestrator of an earlier release lacks the call.
			a.Logf("%s failed; to list them: %s", phrase.Count(int(p.Failed), "chunk"), CommandLine(a, "dlq list --pipeline %s", p.Id))
			return
		}
		failed = res.Chunks
		for _, c := range failed {
			a.Logf("%s failed: %s", describeChunk(c, p), c.Cause)
			PrintStderr(a, c.Stderr)
		}
		if res.NextPageToken != "" {
			a.Logf("further chunks have failed; to list them: %s", CommandLine(a, "pipeline failures %s --limit 0", p.Id))
		}
	}
	if p.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED {
		r.printSteps(ctx, failed)
	}
}

// describeChunk names a chunk by its input, if that is known, and by its stage if there are several.
func describeChunk(c *operatorv1.FailedChunk, p *operatorv1.Pipeline) string {
	name := fmt.Sprint("chunk ", c.Chunk)
	if p.Stages > 1 {
		name += fmt.Sprintf(" of stage %d", c.Stage+1)
	}
	if c.Origin != "" {
		name = fmt.Sprintf("%s (%s)", c.Origin, name)
	}
	return name
}

func (r failureReport) printSteps(ctx context.Context, failed []*operatorv1.FailedChunk) {
	a, p := r.app, r.pipeline
	more := r.moreFuel(ctx, failed)
	if len(failed) > 0 {
		a.Logf("to download a failed chunk: %s", CommandLine(a, "dlq payload %s -o chunk.bin", failed[0].Job))
	}
	if p.Settled > p.Failed && !r.output.toDir() {
		a.Logf("to download the verified outputs: %s", CommandLine(a, "pipeline output %s --partial%s", p.Id, r.output.arguments()))
	}
	if p.Resumable {
		a.Logf("to compute the rest: %s", CommandLine(a, "pipeline resume %s%s%s", p.Id, more, r.output.arguments()))
	} else if more != "" {
		a.Logf("run the command again with%s", more)
	}
	if len(failed) > 0 && more == "" {
		a.Logf("or mend the input and run the command again, which computes only the chunks that are not verified; --max-failures N omits failed chunks")
	}
}

// moreFuel returns the flag that gives more fuel to the chunks that have run out of it, or "" if
// there are none. If the policy allows no more, it says so.
func (r failureReport) moreFuel(ctx context.Context, failed []*operatorv1.FailedChunk) string {
	i := slices.IndexFunc(failed, func(c *operatorv1.FailedChunk) bool {
		return c.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL && c.Stage == r.pipeline.Stage
	})
	if i < 0 {
		return ""
	}
	had := failed[i].FuelLimit
	fuel := 10 * had // The policy's limit is far below the range of the type.
	if res, err := r.api.GetPolicy(ctx, &operatorv1.GetPolicyRequest{}); err == nil {
		fuel = min(fuel, res.Policy.GetMaxFuel())
	}
	if fuel <= had {
		r.app.Logf("the policy's max_fuel allows no more than %d: use smaller chunks, or have the limit raised", fuel)
		return ""
	}
	return fmt.Sprint(" --fuel ", fuel)
}
