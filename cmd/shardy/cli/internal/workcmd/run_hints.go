package workcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/redact"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// command is a command line that reaches the orchestrator that this one spoke to.
func CommandLine(a *core.App, format string, args ...any) string {
	line := "shardy "
	if a.Flags.Context != "" {
		line += "--context " + a.Flags.Context + " "
	}
	if a.Flags.Address != "" {
		line += "--address " + redact.Passwords(a.Flags.Address) + " "
	}
	return line + fmt.Sprintf(format, args...)
}

// hintAfter is how long nothing may move before run says why.
const hintDelay = 2 * time.Second

// waiting is something that a person waits for.
type waitTarget struct {
	idle func() time.Duration         // for how long nothing has moved
	job  func(context.Context) string // an open one; empty when there is none
	note func(line string)
}

// explainWaits says why nothing moves, after two seconds and then ever more rarely, and the same reason once.
func explainWaits(ctx context.Context, a *core.App, api *core.Client, w waitTarget) {
	tick := time.NewTicker(hintDelay / 4)
	defer tick.Stop()
	var previous []string
	threshold := hintDelay
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		idle := w.idle()
		if idle < hintDelay {
			threshold = hintDelay
		}
		if idle < threshold {
			continue
		}
		threshold *= 2
		id := w.job(ctx)
		if id == "" {
			continue
		}
		explanation, err := api.ExplainJob(ctx, &operatorv1.ExplainJobRequest{Id: id})
		if err != nil {
			continue // the watch itself says what is wrong
		}
		lines := []string{waitLine(explanation.Lines)}
		if strings.HasSuffix(lines[0], "worker is connected") { // none at all, or none of the tier
			lines = append(lines, "  "+workerHint(ctx, a, api))
		}
		if lines[0] == "" || slices.Equal(lines, previous) {
			continue
		}
		previous = lines
		for _, l := range lines {
			w.note(l)
		}
	}
}

// howToGetWorkers tells of those that are being tested, or how to start one.
func workerHint(ctx context.Context, a *core.App, api *core.Client) string {
	res, err := api.ListWorkers(ctx, &operatorv1.ListWorkersRequest{PageSize: 1, Counts: true})
	if err == nil { // a client may not be told
		for _, c := range res.Counts {
			if c.Tier == 0 && c.State == "connected" && c.Count > 0 {
				return phrase.Count(int64(c.Count), "worker") + " being tested: it takes some seconds"
			}
		}
	}
	r, err := a.ResolveSettings()
	if err != nil {
		return "start one with shardy worker"
	}
	return "start one: shardy worker --server " + r.Address.Value
}

// beside runs explainWaits until the returned function is called. With --json nobody reads it.
func startExplainingWaits(ctx context.Context, a *core.App, api *core.Client, w waitTarget) (stop func()) {
	if a.JSON {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { explainWaits(ctx, a, api, w) })
	return func() {
		cancel()
		running.Wait()
	}
}

// sayWhoIsMissing tells before anything is sent that nobody who is connected could take the work: it would wait, and a person
// with it.
func warnIfNoWorkerFits(ctx context.Context, a *core.App, api *core.Client, work *eventv1.JobSpec, largest int) {
	status, err := api.GetStatus(ctx, &operatorv1.GetStatusRequest{})
	if err != nil || a.JSON {
		return // the next call says what is wrong
	}
	memory, input := uint64(0), uint64(0)
	for _, t := range status.Workers {
		if t.MaxMemoryBytes == 0 {
			return
		}
		if t.Tier >= work.MinTier {
			memory, input = max(memory, t.MaxMemoryBytes), max(input, t.MaxInputBytes)
		}
	}
	switch {
	case memory == 0: // nobody is there: what the work waits for is told soon
	case memory < work.MinMemoryBytes:
		a.Logf("a chunk needs %s of memory, and no connected worker has more than %s: the work will wait for one that does",
			core.FormatBytes(work.MinMemoryBytes), core.FormatBytes(memory))
	case input < uint64(largest):
		a.Logf("a chunk has %s, and no connected worker takes more than %s: the work will wait for one that does, unless you cut it smaller",
			core.FormatBytes(uint64(largest)), core.FormatBytes(input))
	}
}

// openJob returns a job of the pipeline that has not ended.
func findOpenJob(ctx context.Context, c *core.Client, pipeline string) string {
	res, err := c.ListJobs(ctx, &operatorv1.ListJobsRequest{Pipeline: pipeline, State: operatorv1.JobState_JOB_STATE_OPEN, PageSize: 1})
	if err != nil || len(res.Jobs) == 0 {
		return ""
	}
	return res.Jobs[0].Id
}

// waitLine is the part of a job's story that says what is waited for, or who is at it.
func waitLine(lines []string) string {
	for _, l := range lines {
		if strings.HasPrefix(l, "waiting for ") || strings.HasPrefix(l, "the event log is away") {
			return l
		}
	}
	for _, l := range lines {
		if strings.Contains(l, " is in the hands of worker ") {
			return "being computed: " + l
		}
	}
	return ""
}

// sayWhatGoesOn tells whoever stops watching that the work does not stop.
func reportStillRunning(a *core.App, id string) {
	a.Logf("the pipeline goes on without this command")
	a.Logf("  follow it:       %s", CommandLine(a, "pipeline watch %s", id))
	a.Logf("  get its output:  %s", CommandLine(a, "pipeline output %s -o FILE", id))
	a.Logf("  stop it:         %s", CommandLine(a, "pipeline cancel %s", id))
}

// lostJob waits for the first dead letter of a pipeline that failed: the lists are a moment behind the news.
func findDeadLetter(ctx context.Context, api *core.Client, id string) (*operatorv1.DeadLetter, *operatorv1.Job) {
	ctx, cancel := context.WithTimeout(ctx, hintDelay)
	defer cancel()
	for {
		res, err := api.ListDeadLetters(ctx, &operatorv1.ListDeadLettersRequest{Filter: &operatorv1.DeadLetterFilter{Pipeline: id}, PageSize: 1})
		if err != nil {
			return nil, nil
		}
		if len(res.DeadLetters) > 0 {
			job, err := api.GetJob(ctx, &operatorv1.GetJobRequest{Id: res.DeadLetters[0].Id})
			if err != nil {
				return nil, nil
			}
			return res.DeadLetters[0], job.Job
		}
		select {
		case <-ctx.Done():
			return nil, nil
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// sayWhatFailed names what a pipeline died of and the command that goes on. It cannot be mended: a pipeline that has failed
// takes no more results, but the same work can be submitted again.
func reportFailure(ctx context.Context, a *core.App, api *core.Client, id string, b Batch) {
	d, job := findDeadLetter(ctx, api, id)
	if d == nil {
		return
	}
	if reportProgramStderr(ctx, a, api, b, d, job) {
		return
	}
	summary, steps := failureText(d, job, b.File)
	a.Logf("%s", summary)
	for _, l := range steps {
		if strings.HasPrefix(l, "dlq ") {
			l = CommandLine(a, "%s", l)
		}
		a.Logf("  %s", l)
	}
}

// failureText says what a lost job of a pipeline died of, and what to do about it.
func failureText(d *operatorv1.DeadLetter, job *operatorv1.Job, module string) (summary string, steps []string) {
	describe := "dlq describe " + d.Id
	switch job.GetDeadLetter().GetStatus() {
	case eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL:
		fuel := job.GetSpec().GetFuelLimit()
		return fmt.Sprintf("chunk %d ran out of fuel: %d were not enough", d.Chunk, fuel),
			[]string{fmt.Sprintf("run it again with more, for example --fuel %d", max(10*fuel, fuel)), describe}
	case eventv1.ResultStatus_RESULT_STATUS_TRAP, eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT:
		cause := "the module trapped"
		if job.DeadLetter.Status == eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT {
			cause = "the module returned no valid output"
		}
		return fmt.Sprintf("%s on chunk %d; to see it here:", cause, d.Chunk),
			[]string{"dlq payload " + d.Id + " -o chunk.bin", "shardy wasm run " + module + " --input chunk.bin"}
	}
	return fmt.Sprintf("chunk %d was lost: %s, %s", d.Chunk, core.EnumName(d.Reason), d.Detail), []string{describe}
}
