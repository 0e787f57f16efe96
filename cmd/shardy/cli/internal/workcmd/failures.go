package workcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/x/segment"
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
	tasks  int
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
	case r.typed != nil:
		r.printHigherLimit(ctx, failed)
	}
}

// printHigherLimit prints the command that computes the chunks which a completed pipeline has omitted at a limit.
func (r failureReport) printHigherLimit(ctx context.Context, failed []*operatorv1.FailedChunk) {
	i := slices.IndexFunc(failed, func(c *operatorv1.FailedChunk) bool {
		return c.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL || c.Stage == 0 && lacksMemory(c)
	})
	if i < 0 {
		return
	}
	if limit := r.higherLimit(ctx, failed[i]); limit.flag != "" {
		r.printRunWith("to run with a higher limit", limit)
	}
}

// printRunWith prints the original command with a higher limit. Segments need another module, whose chunks could
// reuse nothing, so the command must not begin to imply them.
func (r failureReport) printRunWith(purpose string, limit raisedLimit) {
	if !r.impliesSegments || !limit.long || limit.segmented {
		r.app.Logf("%s: %s", purpose, r.typed.with(r.app, limit.flag, limit.value))
		return
	}
	r.app.Logf("%s: %s", purpose, r.typed.with(r.app, limit.flag, limit.value, "--segment", "0"))
	r.app.Logf("  without --segment 0, a chunk continues when its workers leave, but the verified ones are computed again")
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

// firstRepeating returns a chunk that would fail again under the same limits, or nil.
func (r failureReport) firstRepeating(failed []*operatorv1.FailedChunk) *operatorv1.FailedChunk {
	for _, c := range failed {
		if c.Stage == r.pipeline.Stage && c.Reason == eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED {
			return c
		}
	}
	return nil
}

// resumeCommand returns the command that resumes a pipeline whose chunks have run out of fuel, or "" for any other.
func (r failureReport) resumeCommand(ctx context.Context) string {
	p := r.pipeline
	if !p.Resumable || p.Failed == 0 {
		return ""
	}
	res, _ := r.api.ListFailedChunks(ctx, &operatorv1.ListFailedChunksRequest{Id: p.Id, PageSize: maxReportedFailures}) // The hint is optional.
	limit := r.higherLimit(ctx, r.firstRepeating(res.GetChunks()))
	if limit.flag == "" {
		return ""
	}
	return CommandLine(r.app, "pipeline resume %s%s", p.Id, shellText(limit.String()))
}

func (r failureReport) printSteps(ctx context.Context, failed []*operatorv1.FailedChunk) {
	a, p := r.app, r.pipeline
	repeating := r.firstRepeating(failed)
	if repeating != nil {
		if r.explanation(repeating) != "" && r.typed != nil {
			return // The explanation has the remedy.
		}
		if r.explanation(repeating) != "" {
			a.Logf("correct the input or see --max-failures, and run %s; verified chunks are reused", r.again)
			return
		}
		a.Logf("to download a failed chunk: %s", CommandLine(a, "dlq payload %s -o chunk.bin", repeating.Job))
	}
	limit := r.higherLimit(ctx, repeating)
	failedHere := p.Failed // That includes the earlier stages.
	for _, c := range failed {
		if c.Stage < p.Stage {
			failedHere--
		}
	}
	if r.output != nil && p.Settled > failedHere && (p.Resumable || p.MoreChunks) && !r.output.toDir() {
		a.Logf("to download the verified outputs: %s", CommandLine(a, "pipeline output %s --partial%s", p.Id, r.output.arguments()))
	}
	if limit.segmented && p.Resumable && limit.flag == "--time-limit" {
		a.Logf("a resumption with a higher limit continues each chunk from its last state")
	}
	if r.attach != "" {
		r.printSweepSteps(repeating != nil, limit)
		return
	}
	resumable := p.Resumable && r.output != nil
	switch {
	case resumable && (repeating == nil || limit.flag != ""):
		a.Logf("to compute the rest: %s", CommandLine(a, "pipeline resume %s%s%s", p.Id, shellText(limit.String()), r.output.arguments()))
	case limit.flag != "":
		a.Logf("add%s and run %s", limit, r.again)
	case repeating != nil:
		a.Logf("after you have mended the input, run %s; verified chunks are reused", r.again)
		if resumable && repeating.InputChunk != nil && p.Chunks > failedHere {
			a.Logf("to omit the failed chunks instead: %s", CommandLine(a, "pipeline resume %s --max-failures %d%s", p.Id, p.Failed, r.output.arguments()))
		}
	}
}

// printSweepSteps ends printSteps for a table, which only the original command can write.
func (r failureReport) printSweepSteps(repeats bool, limit raisedLimit) {
	a, p := r.app, r.pipeline
	resume := func(flags string) string {
		return CommandLine(a, "pipeline resume %s%s --detach", p.Id, shellText(flags)) + " && " + r.attach
	}
	moreFuel := limit.flag == "--fuel" || limit.flag == "--time-limit"
	switch {
	case limit.flag != "" && (!p.Resumable || moreFuel && !limit.segmented):
		r.printRunWith("to compute the rest", limit)
	case p.Resumable && (limit.flag != "" || !repeats): // A new pipeline lacks the states, and with other memory reuses nothing.
		a.Logf("to compute the rest: %s", resume(limit.String()))
	case repeats && int(p.Failed) < r.tasks:
		command := r.typed.with(a, "--max-failures", fmt.Sprint(r.tasks))
		if p.Resumable && p.Resumptions > 0 { // The original command lacks the limits that were raised since.
			command = resume(fmt.Sprint(" --max-failures ", r.tasks))
		}
		a.Logf("to get a table with rows for the failed tasks: %s", command)
	}
}

// A raisedLimit is a flag with a higher value than a failed chunk had.
type raisedLimit struct {
	flag, value string
	long        bool // it is a time limit that implies segments
	segmented   bool // the chunk has run in segments
}

// String returns the flag and its value with a leading space, or "" for the zero value.
func (l raisedLimit) String() string {
	if l.flag == "" {
		return ""
	}
	return " " + l.flag + " " + l.value
}

// higherLimit returns the flag that raises the limit at which a chunk has failed.
// It returns the zero value if the chunk is nil or has another cause, or if the policy allows no more.
func (r failureReport) higherLimit(ctx context.Context, c *operatorv1.FailedChunk) raisedLimit {
	if c == nil {
		return raisedLimit{}
	}
	deployed, policyErr := r.api.GetPolicy(ctx, &operatorv1.GetPolicyRequest{})
	job, jobErr := r.api.GetJob(ctx, &operatorv1.GetJobRequest{Id: c.Job})
	if policyErr != nil || jobErr != nil {
		return raisedLimit{}
	}
	spec := job.Job.GetSpec()
	segmented := segment.Chained(spec)
	raise := func(flag string, had, factor, most uint64) raisedLimit {
		format := func(n uint64) string { return fmt.Sprint(n) }
		if flag == "--fuel" && (r.inTime || segmented) {
			flag = "--time-limit"
			format = fuelAsTime
		}
		if had >= most {
			r.app.Logf("%s cannot be raised above %s here: use smaller chunks", flag, format(most))
			return raisedLimit{}
		}
		value := min(factor*had, most)
		return raisedLimit{flag: flag, value: format(value), long: flag == "--time-limit" && value > maxWholeFuel, segmented: segmented}
	}
	switch {
	case c.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL && segmented:
		const longestSegment = policy.MaxFuel / 2 / segment.MaxSegments // for which a chunk may have all its segments
		return raise("--fuel", c.FuelLimit, 10, min(spec.SegmentFuel, longestSegment)*segment.MaxSegments)
	case c.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL:
		return raise("--fuel", c.FuelLimit, 10, deployed.Policy.GetMaxFuel())
	case r.output == nil && r.typed == nil: // The command has derived the other limits itself.
	case c.Status == eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT && spec.GetOutput().GetMaxBytes() > 0:
		return raise("--max-output", spec.Output.MaxBytes, 16, deployed.Policy.GetMaxOutputBytes())
	case lacksMemory(c):
		had := max(spec.GetMinMemoryBytes()>>20, defaultMemoryMiB)
		if had > usualMaxMemoryMiB {
			return raise("--memory", had, 2, link.MaxMemory>>20)
		}
		if had == usualMaxMemoryMiB {
			r.app.Logf("--memory above %d needs an orchestrator with --module-memory; otherwise use smaller chunks", had)
			return raisedLimit{}
		}
		return raise("--memory", had, 4, usualMaxMemoryMiB)
	}
	return raisedLimit{}
}
