package submit

import (
	"context"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxReportedFailures is the number of failed chunks that a command describes when its pipeline ends.
const maxReportedFailures = 20

// A program has defaultMemoryMiB unless its job asks workers for more. Most workers have
// usualMaxMemoryMiB.
const defaultMemoryMiB, usualMaxMemoryMiB = 64, 512

// A failureReport tells the user which chunks of an ended pipeline have failed, and how to go on.
type failureReport struct {
	ws       *Workspace
	api      *Remote
	pipeline *operatorv1.Pipeline
	output   *OutputOptions                       // see computation.output
	again    string                               // names the command that submits the work again
	programs map[uint32]localProgram              // see localPrograms
	explain  func(*operatorv1.FailedChunk) string // see Batch.Explain

	// These are set only by "shardy run".
	typed  *TypedRun
	tasks  int    // 0 unless the output is a table
	attach string // see computation.attachCommand
	inTime bool   // suggest --time-limit instead of --fuel
	// impliesSegments says that the command would run in segments with a long --time-limit.
	impliesSegments bool
}

// print describes the first failed chunks and, unless the pipeline has completed, the next steps.
func (r failureReport) print(ctx context.Context) {
	ws, p := r.ws, r.pipeline
	var failed []*operatorv1.FailedChunk
	if p.Failed > 0 {
		res, err := r.api.ListFailedChunks(ctx, &operatorv1.ListFailedChunksRequest{Id: p.Id, PageSize: maxReportedFailures})
		if err != nil { // An orchestrator of an earlier release lacks the call.
			ws.Logf("%s failed; to list them: %s", phrase.Count(int(p.Failed), "chunk"), ws.CommandLine("dlq list --pipeline %s", p.Id))
			return
		}
		failed = res.Chunks
		for _, c := range failed {
			text, stderr := fmt.Sprintf("%s failed: %s", describeChunk(c, p), c.Cause), c.Stderr
			if own := r.explanation(c); own != "" {
				text, stderr = own, ""
			}
			ws.Notes = append(ws.Notes, text) // for --json
			ws.Logf("%s", text)
			LogStderr(ws, stderr)
		}
		r.printRepetition(ctx, failed)
		if res.NextPageToken != "" {
			ws.Logf("further chunks have failed; to list them: %s", ws.CommandLine("pipeline failures %s --limit 0", p.Id))
		}
	}
	switch {
	case ws.Quiet:
	case IsUnchecked(p): // A running pipeline cannot be resumed.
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
			command := r.ws.CommandLine("wasm run%s --job %s", r.localArguments(ctx, c), c.Job)
			r.ws.Logf("to repeat chunk %d on this machine: %s", c.Chunk, command)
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
	flags := p.req.ProgramOptions
	job, _ := r.api.GetJob(ctx, &operatorv1.GetJobRequest{Id: c.Job}) // Without it, the original memory is the best guess.
	if memory := job.GetJob().GetSpec().GetMinMemoryBytes(); memory > max(p.req.Memory, defaultMemoryMiB<<20) {
		flags.MemoryMiB = memory >> 20 // "pipeline resume" has raised it.
	}
	return " " + shellWords(append([]string{p.file}, flags.Arguments()...))
}

// A localProgram is a WASI program in a file. The file has the names for a stack trace, and the user can try a
// correction with the same command.
type localProgram struct {
	file string
	req  *Request
}

// localPrograms returns those programs by their stages.
func localPrograms(b Batch, f *Request) map[uint32]localProgram {
	programs := map[uint32]localProgram{}
	add := func(stage int, file string, module []byte, flags *Request) {
		if !strings.HasPrefix(file, "-") && link.IsProgram(module) {
			programs[uint32(stage)] = localProgram{file: file, req: flags}
		}
	}
	add(0, b.File, b.Module, f)
	for i, w := range b.LaterStages {
		if w.local != nil {
			add(i+1, w.local.File, w.Module, w.local.Request)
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
