package workcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxReportedFailures is the number of failed chunks that a command describes when its pipeline ends.
const maxReportedFailures = 20

// A program has defaultMemoryMiB unless its job asks workers for more. Orchestrators admit up to
// usualMaxMemoryMiB unless they are configured for more.
const defaultMemoryMiB, usualMaxMemoryMiB = 64, 512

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
				stderr, stdout := link.SplitErrors(c.Stderr)
				text := strings.TrimRight(cmp.Or(stderr, stdout), "\r\n")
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
	output   *outputFlags                         // see computation.output
	again    string                               // names the command that submits the work again
	programs map[uint32]localProgram              // see localPrograms
	explain  func(*operatorv1.FailedChunk) string // see Batch.Explain

	// These are set only by "shardy run".
	typed  *typedRun
	tasks  int    // 0 unless the output is a table
	attach string // see computation.attachCommand
	inTime bool   // suggest --time-limit instead of --fuel
	// impliesSegments says that the command would run in segments with a long --time-limit.
	impliesSegments bool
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
			text, stderr := fmt.Sprintf("%s failed: %s", describeChunk(c, p), c.Cause), c.Stderr
			if own := r.explanation(c); own != "" {
				text, stderr = own, ""
			}
			a.Notes = append(a.Notes, text) // for --json
			a.Logf("%s", text)
			PrintStderr(a, stderr)
		}
		r.printRepetition(ctx, failed)
		if res.NextPageToken != "" {
			a.Logf("further chunks have failed; to list them: %s", CommandLine(a, "pipeline failures %s --limit 0", p.Id))
		}
	}
	switch {
	case a.JSON:
	case p.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED:
		r.printSteps(ctx, failed)
	case r.typed != nil || r.output != nil:
		r.printHigherLimit(ctx, failed)
	}
}

func lacksMemory(c *operatorv1.FailedChunk) bool { return strings.Contains(c.Cause, "--memory") }

// printRepetition prints the command that repeats the first chunk on which the module itself has failed.
func (r failureReport) printRepetition(ctx context.Context, failed []*operatorv1.FailedChunk) {
	for _, c := range failed {
		if c.Reason == eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED && r.explanation(c) == "" {
			command := CommandLine(r.app, "wasm run%s --job %s", r.localArguments(ctx, c), c.Job)
			r.app.Logf("to repeat chunk %d on this machine: %s", c.Chunk, command)
			return
		}
	}
}

// localArguments returns the arguments for "wasm run", with a leading space, or "" if the stage has no localProgram.
func (r failureReport) localArguments(ctx context.Context, c *operatorv1.FailedChunk) shellText {
	p, ok := r.programs[c.Stage]
	if !ok {
		return ""
	}
	flags := p.flags.ProgramFlags
	job, _ := r.api.GetJob(ctx, &operatorv1.GetJobRequest{Id: c.Job}) // Without it, the original memory is the best guess.
	if memory := job.GetJob().GetSpec().GetMinMemoryBytes(); memory > max(p.flags.Memory, defaultMemoryMiB<<20) {
		flags.memory = memory >> 20 // "pipeline resume" has raised it.
	}
	return " " + shellWords(append([]string{p.file}, flags.Arguments()...))
}

// A localProgram is a WASI program in a file. The file has the names for a stack trace, and the user can try a
// correction with the same command.
type localProgram struct {
	file  string
	flags *RunFlags
}

// localPrograms returns those programs by their stages.
func localPrograms(b Batch, f *RunFlags) map[uint32]localProgram {
	programs := map[uint32]localProgram{}
	add := func(stage int, file string, module []byte, flags *RunFlags) {
		if !strings.HasPrefix(file, "-") && link.IsProgram(module) {
			programs[uint32(stage)] = localProgram{file: file, flags: flags}
		}
	}
	add(0, b.File, b.Module, f)
	for i, w := range b.LaterStages {
		if w.local != nil {
			add(i+1, w.local.file, w.Module, w.local.flags)
		}
	}
	return programs
}

func (r failureReport) explanation(c *operatorv1.FailedChunk) string {
	if r.explain == nil {
		return ""
	}
	return r.explain(c)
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
