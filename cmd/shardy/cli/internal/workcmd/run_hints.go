package workcmd

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/events/safetext"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// hintDelay is how long work may make no progress before the command explains why.
const hintDelay = 2 * time.Second

// A waitTarget is a job or pipeline that the user is waiting for.
type waitTarget struct {
	idle func() time.Duration         // returns the time since the last progress
	job  func(context.Context) string // returns the ID of an open job, or "" if there is none
	note func(line string)
	// withoutJob, if set, returns why a pipeline without an open job waits, or "".
	withoutJob func(context.Context) string
}

// pipelineTarget returns the waitTarget for a pipeline.
func pipelineTarget(api *core.Client, id string, idle func() time.Duration, note func(string)) waitTarget {
	return waitTarget{
		idle: idle,
		note: note,
		job:  func(ctx context.Context) string { return findOpenJob(ctx, api, id) },
		withoutJob: func(ctx context.Context) string {
			res, _ := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id}) // The watch reports errors.
			switch p := res.GetPipeline(); {
			case p.GetState() != operatorv1.PipelineState_PIPELINE_STATE_RUNNING:
				return ""
			case p.Detail == "" && p.MoreChunks && p.Settled == p.Chunks:
				return "waiting for more input: the pipeline has finished the chunks that it has received"
			default:
				return cmp.Or(p.Detail, "waiting for the orchestrator to continue the pipeline")
			}
		},
	}
}

// explainPipelineWaits explains the waits of a command that follows a pipeline without a progress line. The command
// calls advanced when it has shown progress itself.
func explainPipelineWaits(ctx context.Context, a *core.App, api *core.Client, id string) (advanced, stop func()) {
	var last atomic.Pointer[time.Time]
	advanced = func() { last.Store(new(time.Now())) }
	advanced()
	idle := func() time.Duration { return time.Since(*last.Load()) }
	return advanced, startExplainingWaits(ctx, a, api, pipelineTarget(api, id, idle, a.LogLine))
}

// explainWaits prints why the work is making no progress, until ctx ends. It first checks after [hintDelay], and then
// at intervals that double up to [core.WaitNoticeInterval]. It repeats an explanation only after that interval.
func explainWaits(ctx context.Context, a *core.App, api *core.Client, w waitTarget) {
	var previous []string
	var printedAt time.Time
	threshold := hintDelay
	for ctxtime.Sleep(ctx, hintDelay/4) == nil {
		idle := w.idle()
		if idle < hintDelay {
			threshold = hintDelay
		}
		if idle < threshold {
			continue
		}
		threshold = idle + min(idle, core.WaitNoticeInterval)
		lines := w.explain(ctx, a, api)
		if lines[0] == "" || slices.Equal(lines, previous) && time.Since(printedAt) < core.WaitNoticeInterval {
			continue
		}
		previous = lines
		printedAt = time.Now()
		for _, l := range lines {
			w.note(l)
		}
	}
}

// explain returns the reason for the wait, which is "" if it is unknown, and then any advice.
func (w waitTarget) explain(ctx context.Context, a *core.App, api *core.Client) []string {
	id := w.job(ctx)
	if id == "" && w.withoutJob != nil {
		return []string{w.withoutJob(ctx)}
	}
	res, _ := api.ExplainJob(ctx, &operatorv1.ExplainJobRequest{Id: id}) // The command's watch reports errors.
	lines := []string{waitLine(res.GetLines())}
	if computed := lineAfter(res.GetLines(), "computed "); computed != "" && strings.HasPrefix(lines[0], "being computed") {
		if w.withoutJob != nil { // A segment takes minutes, and the pipeline's progress shows each.
			return []string{"being computed in segments"}
		}
		return []string{"being computed: " + computed}
	}
	if strings.HasSuffix(lines[0], "worker is connected") { // This matches both "no worker" and "no tier N worker".
		lines = append(lines, "  "+workerHint(ctx, a, api))
	}
	return lines
}

// workerHint returns a message about the workers that are being benchmarked or, if there are none,
// about how to start one.
func workerHint(ctx context.Context, a *core.App, api *core.Client) string {
	res, err := api.ListWorkers(ctx, &operatorv1.ListWorkersRequest{PageSize: 1, Counts: true})
	if err == nil { // The token's role may not be allowed to list workers.
		for _, c := range res.Counts {
			if c.Tier == 0 && c.State == "connected" && c.Count > 0 {
				return phrase.Count(int64(c.Count), "worker") + " being benchmarked; this takes a few seconds"
			}
		}
	}
	r, err := a.ResolveSettings()
	if err != nil {
		return "to start one, run: shardy worker"
	}
	return "to start one, run: shardy worker --server " + safetext.QuoteShell(r.Address.Value)
}

// startExplainingWaits runs explainWaits in the background until stop is called. It does nothing
// with --json, which suppresses the explanations.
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

// findOpenJob returns the ID of an open job of the pipeline, or "" if it finds none.
func findOpenJob(ctx context.Context, c *core.Client, pipeline string) string {
	res, err := c.ListJobs(ctx, &operatorv1.ListJobsRequest{
		Pipeline: pipeline,
		State:    operatorv1.JobState_JOB_STATE_OPEN,
		PageSize: 1,
	})
	if err != nil || len(res.Jobs) == 0 {
		return ""
	}
	return res.Jobs[0].Id
}

// waitLine selects, from the explanation of a job, the line that says what the job is waiting for
// or which worker is computing it. It matches the wording of the orchestrator's ExplainJob
// response.
func waitLine(lines []string) string {
	for _, l := range lines {
		if strings.HasPrefix(l, "the event log is away") || strings.HasPrefix(l, "workers leave too early") {
			return l
		}
	}
	for _, l := range lines {
		if strings.HasPrefix(l, "waiting for ") {
			return l
		}
	}
	for _, l := range lines {
		// Released clients match this phrase, so the orchestrator keeps it.
		if slot, worker, ok := strings.Cut(l, " is in the hands of worker "); ok {
			return "being computed: " + slot + " is assigned to worker " + worker
		}
	}
	if state := lineAfter(lines, "open: "); state != "" {
		return "waiting for a job: " + state
	}
	return ""
}
