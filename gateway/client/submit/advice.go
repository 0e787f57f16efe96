package submit

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// This file has the commands with which a user continues after failed chunks. None of them may discard progress. A new
// run reuses verified chunks only if the memory is the same, and never has the states of long chunks or the limits of a
// resumption. The advice is therefore to resume the pipeline, wherever that is possible.

// firstRepeating returns a chunk that would fail again under the same limits, or nil.
func (r failureReport) firstRepeating(failed []*operatorv1.FailedChunk) *operatorv1.FailedChunk {
	for _, c := range failed {
		if c.Stage == r.pipeline.Stage && c.Reason == eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED {
			return c
		}
	}
	return nil
}

// ResumeCommand returns the command that resumes a pipeline whose chunks have run out of fuel, or "" for any other.
func ResumeCommand(ctx context.Context, ws *Workspace, api *Remote, p *operatorv1.Pipeline) string {
	r := failureReport{ws: ws, api: api, pipeline: p}
	if !p.Resumable || p.Failed == 0 {
		return ""
	}
	res, _ := r.api.ListFailedChunks(ctx, &operatorv1.ListFailedChunksRequest{Id: p.Id, PageSize: maxReportedFailures}) // The hint is optional.
	limit := r.higherLimit(ctx, r.firstRepeating(res.GetChunks()))
	if limit.flag == "" {
		return ""
	}
	return r.ws.CommandLine("pipeline resume %s%s", p.Id, shellText(limit.String()))
}

func (r failureReport) printSteps(ctx context.Context, failed []*operatorv1.FailedChunk) {
	ws, p := r.ws, r.pipeline
	repeating := r.firstRepeating(failed)
	if repeating != nil {
		if r.explanation(repeating) != "" && r.typed != nil {
			return // The explanation has the remedy.
		}
		if r.explanation(repeating) != "" {
			ws.Logf("correct the input or see --max-failures, and run %s; verified chunks are reused", r.again)
			return
		}
		ws.Logf("to download a failed chunk: %s", ws.CommandLine("dlq payload %s -o chunk.bin", repeating.Job))
		if status := unusualStatus(repeating); status != "" && r.typed != nil {
			ws.Logf("if the exit status %s means success, as for many solvers, run again with --ok-status %[1]s", status)
		}
	}
	limit := r.higherLimit(ctx, repeating)
	failedHere := p.Failed // That includes the earlier stages.
	for _, c := range failed {
		if c.Stage < p.Stage {
			failedHere--
		}
	}
	if r.output != nil && p.Settled > failedHere && (p.Resumable || p.MoreChunks) && !r.output.ToDir() {
		ws.Logf("to download the verified outputs: %s", ws.CommandLine("pipeline output %s --partial%s", p.Id, r.output.arguments()))
	}
	if limit.segmented && p.Resumable && limit.flag == "--time-limit" {
		ws.Logf("a resumption with a higher limit continues each chunk from its last state")
	}
	r.printRemedy(repeating, limit, p.Chunks > failedHere)
}

// unusualStatus returns the exit status with which a chunk has failed, unless that is 1 or 2, which nearly always mean an error.
func unusualStatus(c *operatorv1.FailedChunk) string {
	status, exited := strings.CutPrefix(c.Cause, "exit status ")
	if n, err := strconv.ParseUint(status, 10, 8); !exited || err != nil || n <= 2 {
		return ""
	}
	return status
}

// printRemedy ends printSteps. repeating is the result of firstRepeating, and others says that not all chunks have failed.
func (r failureReport) printRemedy(repeating *operatorv1.FailedChunk, limit raisedLimit, others bool) {
	ws, p := r.ws, r.pipeline
	switch {
	case limit.mayRestart() && p.Settled < p.Chunks && p.Stage+1 == p.Stages && r.mayOmit(repeating):
		ws.Logf("more memory might restart the unfinished chunks, so the command for it is printed once they have ended")
		ws.Logf("to compute the other chunks first: %s", r.omitCommand())
	case limit.flag != "":
		r.printWithLimit("to compute the rest", limit)
	case repeating == nil && r.canResume():
		ws.Logf("to compute the rest: %s", r.resumeWith(""))
	case repeating == nil:
	case r.tasks > 0 && others && p.Resumable:
		ws.Logf("to get a table with rows for the failed tasks: %s", r.omitCommand())
	case r.tasks > 0 && others:
		ws.Logf("to get a table with rows for the failed tasks: %s", r.typed.with(ws, "--max-failures", fmt.Sprint(r.tasks)))
	case r.tasks == 0:
		if others && r.mayOmit(repeating) {
			ws.Logf("to omit the failed chunks, and keep the progress of the others: %s", r.omitCommand())
		}
		ws.Logf("after you have corrected the input or the program, run %s; verified chunks are reused", r.again)
	}
}

// printHigherLimit prints the command that computes the chunks which a completed pipeline has omitted at a limit.
func (r failureReport) printHigherLimit(ctx context.Context, failed []*operatorv1.FailedChunk) {
	i := slices.IndexFunc(failed, func(c *operatorv1.FailedChunk) bool {
		return c.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL || lacksMemory(c) && (c.Stage == 0 || c.Stage == r.pipeline.Stage)
	})
	if i < 0 {
		return
	}
	if limit := r.higherLimit(ctx, failed[i]); limit.flag != "" {
		r.printWithLimit("to run with a higher limit", limit)
	}
}

// printWithLimit prints the command that continues with a higher limit. If only a new run can, it says what that repeats.
func (r failureReport) printWithLimit(purpose string, limit raisedLimit) {
	ws, p := r.ws, r.pipeline
	// A new run is better if it gains segments and loses nothing, because a resumption cannot add them. An
	// orchestrator that has stored the table also reuses the verdicts from before the segments.
	gainsSegments := limit.long && !limit.segmented && r.impliesSegments && p.HasTable && p.Resumptions == 0
	switch {
	case r.canResume() && limit.stage == p.Stage && !gainsSegments:
		ws.Logf("%s: %s", purpose, r.resumeWith(limit.String()))
		if r.attach != "" {
			ws.Logf("  a later run with other values needs%s too, and no --request-id", limit)
		}
		switch {
		case limit.mayRestart() && p.Settled < p.Chunks:
			ws.Logf("  with other memory, the unfinished chunks of this stage may start again")
		case limit.flag == "--memory" && limit.relocatableFuel > 0:
			ws.Logf("  each chunk continues from its last state before it came close to the limit; the first failed one keeps %s of its work",
				longchunk.Time(limit.relocatableFuel))
		}
		return
	case r.impliesSegments && limit.long && !limit.segmented && !p.HasTable:
		ws.Logf("%s: %s", purpose, r.typed.with(ws, limit.flag, limit.value, "--segment", "0"))
	case r.typed != nil:
		ws.Logf("%s: %s", purpose, r.typed.with(ws, limit.flag, limit.value))
	default:
		ws.Logf("add%s and run %s", limit, r.again)
	}
	if limit.flag == "--memory" {
		ws.Logf("  that computes all chunks again, because this stage cannot be resumed")
	} else if limit.segmented {
		ws.Logf("  that reuses the verified chunks, but restarts the others, because this stage cannot be resumed")
	}
}

// canResume reports whether a command can resume the pipeline and then write its output.
func (r failureReport) canResume() bool {
	return r.pipeline.Resumable && (r.output != nil || r.attach != "")
}

func (r failureReport) mayOmit(c *operatorv1.FailedChunk) bool {
	return r.canResume() && c.InputChunk != nil
}

// omitCommand returns the command that lets the pipeline complete without its failed chunks. A table marks them, so it
// may have any number.
func (r failureReport) omitCommand() string {
	return r.resumeWith(fmt.Sprint(" --max-failures ", max(int(r.pipeline.Failed), r.tasks)))
}

// resumeWith returns the command that resumes the pipeline with some flags, which have a leading space, and writes its
// output. Only the original command can write local columns and a provenance file.
func (r failureReport) resumeWith(flags string) string {
	command := r.ws.CommandLine("pipeline resume %s%s", r.pipeline.Id, shellText(flags))
	if r.attach != "" {
		return command + " --detach && " + r.attach
	}
	return command + string(r.output.arguments())
}

// A raisedLimit is a flag with a higher value than a failed chunk had.
type raisedLimit struct {
	flag, value string
	long        bool // it is a time limit that implies segments
	segmented   bool // the chunk has run in segments
	stage       uint32
	// relocatableFuel is the part of the chunk's work that a resumption with more memory keeps.
	relocatableFuel uint64
}

// mayRestart reports whether a resumption with the limit may lose the states of all chunks. If the failed one has none
// that suits more memory, the program or the orchestrator may be unable to produce them.
func (l raisedLimit) mayRestart() bool {
	return l.flag == "--memory" && l.segmented && l.relocatableFuel == 0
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
			r.ws.Logf("%s cannot be raised above %s here: use smaller chunks", flag, format(most))
			return raisedLimit{}
		}
		value := min(factor*had, most)
		return raisedLimit{
			flag:      flag,
			value:     format(value),
			long:      flag == "--time-limit" && value > maxWholeFuel,
			segmented: segmented,
			stage:     c.Stage,

			relocatableFuel: job.Job.GetProgress().GetRelocatableFuel(),
		}
	}
	switch {
	case c.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL && segmented:
		const longestSegment = policy.MaxFuel / 2 / segment.MaxSegments // for which a chunk may have all its segments
		return raise("--fuel", c.FuelLimit, 10, min(spec.SegmentFuel, longestSegment)*segment.MaxSegments)
	case c.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL:
		return raise("--fuel", c.FuelLimit, 10, deployed.Policy.GetMaxFuel())
	case r.output == nil && r.typed == nil: // The command has derived the other limits itself.
	case c.Status == eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT && spec.GetOutput().GetMaxBytesIsDefault() &&
		spec.Output.MaxBytes < deployed.Policy.GetMaxOutputBytes(): // The limit is the memory, which no output exceeds.
	case c.Status == eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT && spec.GetOutput().GetMaxBytes() > 0:
		return raise("--max-output", spec.Output.MaxBytes, 16, deployed.Policy.GetMaxOutputBytes())
	case lacksMemory(c):
		had := max(spec.GetMinMemoryBytes()>>20, defaultMemoryMiB)
		if had >= usualMaxMemoryMiB {
			return raise("--memory", had, 2, link.MaxMemory>>20)
		}
		return raise("--memory", had, 4, usualMaxMemoryMiB)
	}
	return raisedLimit{}
}

// reasonRestored is the orchestrator's reason for refusing the calls of a command that began before a restore.
const reasonRestored = "RESTORED"

// reportRestored tells the user how to continue after a restore has ended the wait for a pipeline. joins says that
// the same command would continue that pipeline.
func reportRestored(ws *Workspace, id string, joins bool) {
	ws.Logf("the backup may lack pipeline %s or a part of its input: repeat the command, which reuses the verified chunks", id)
	if !joins {
		ws.Logf("  first run:  %s", ws.CommandLine("pipeline cancel %s", id))
	}
}

// reportStillRunning tells a user who stopped waiting that the pipeline continues, and how to
// manage it.
// download, if not empty, replaces the usual command for the output.
func reportStillRunning(ws *Workspace, id, download string) {
	ws.Logf("the pipeline continues to run on the orchestrator")
	ws.Logf("  follow it:       %s", ws.CommandLine("pipeline watch %s", id))
	ws.Logf("  get its output:  %s", cmp.Or(download, ws.CommandLine("pipeline output %s --follow -o FILE", id)))
	ws.Logf("  cancel it:       %s", ws.CommandLine("pipeline cancel %s", id))
}

// fuelAsTime returns the value of --time-limit for an amount of fuel.
func fuelAsTime(fuel uint64) string {
	const fuelPerNanosecond = longchunk.FuelPerSecond / 1_000_000_000
	return strings.NewReplacer("h0m0s", "h", "m0s", "m", "µ", "u").Replace(time.Duration(fuel / fuelPerNanosecond).String())
}
