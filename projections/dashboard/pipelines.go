package dashboard

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	"github.com/shardy-network/orchestrator/projections/tasktable"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// pipelinePages serves the pipeline list, the page of one pipeline, and its downloads.
type pipelinePages struct {
	model      *readmodel.Model
	modules    *moduleCatalog
	log        logReader
	content    blobReader
	tiles      *tileRenderer
	actions    Actions          // nil if the dashboard is read-only
	listFailed FailedChunks     // may be nil
	describe   DescribePipeline // may be nil
	tenants    Tenants          // may be nil
	logger     *slog.Logger
	explainJob explainer
	reports    reportSource
	withTable  func(context.Context, string, func(tasktable.Snapshot) error) error // may be nil
}

func (pg *pipelinePages) routes() routeSet {
	return routeSet{
		pages: []page{
			{name: "pipelines", route: "/pipelines", title: "Pipelines", nav: "pipelines", live: true, view: pg.list},
			{
				name:  "pipeline",
				route: "/pipelines/{id}",
				title: "Pipeline",
				nav:   "pipelines",
				live:  true,
				every: 5 * time.Second,
				view:  pg.show,
			},
			{name: "tasktable", route: "/pipelines/{id}/table", title: "Table", nav: "pipelines", view: pg.showTable},
		},
		actions: []action{
			{route: "/pipelines/{id}/cancel", roles: access.Submitters, do: pg.cancel},
		},
		raws: []rawRoute{
			{route: "/pipelines/{id}/picture.png", serve: pg.serveImage},
			{route: "/pipelines/{id}/output", serve: pg.downloadOutput},
			{route: "/pipelines/{id}/table/{format}", serve: pg.downloadTable, timeout: tableTimeout},
		},
	}
}

type pipelinesView struct {
	Filter filterForm
	Rail   []choice
	Rows   []pipelineRow
	Empty  emptyState
	Pager  pager
}

// pipelineRow is a row of the pipeline list.
type pipelineRow struct {
	ID, Name, Href, Tenant string
	State                  badge
	Stage                  string
	Progress               progress
	Failed                 string
	Submitted              time.Time
	Took                   string
	Left                   string // estimated time remaining
}

// progress shows how much of a stage is done. Verified and Failed are percentages of its chunks.
type progress struct {
	Text     string
	Verified float64
	Failed   float64
}

// FailedOffset returns the position in the bar where the failed segment starts.
func (p progress) FailedOffset() float64 { return p.Verified }

func newProgress(chunks, settled, failed uint32) progress {
	failed = min(failed, settled)
	p := progress{Text: fmt.Sprintf("%s of %s", formatCount(settled), formatCount(chunks))}
	if chunks == 0 {
		p.Text = "not split yet"
		return p
	}
	p.Verified = 100 * float64(min(settled, chunks)-min(failed, chunks)) / float64(chunks)
	p.Failed = 100 * float64(min(failed, chunks)) / float64(chunks)
	return p
}

var pipelineStates = []struct {
	state      operatorv1.PipelineState
	name, text string
	tone       tone
}{
	{state: operatorv1.PipelineState_PIPELINE_STATE_RUNNING, name: "running", text: "Running", tone: toneRunning},
	{state: operatorv1.PipelineState_PIPELINE_STATE_COMPLETED, name: "completed", text: "Completed", tone: toneVerified},
	{state: operatorv1.PipelineState_PIPELINE_STATE_FAILED, name: "failed", text: "Failed", tone: toneDead},
	{state: operatorv1.PipelineState_PIPELINE_STATE_CANCELLED, name: "cancelled", text: "Cancelled", tone: toneWaiting},
}

// pipelineBadge returns the badge for a pipeline's state. A pipeline that completed with failed
// chunks is not shown as a plain success.
func pipelineBadge(p *readmodel.PipelineRow) badge {
	if p.State == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED && p.Failed > 0 {
		return badge{Tone: toneMismatch, Text: "Completed with gaps"}
	}
	for _, row := range pipelineStates {
		if row.state == p.State {
			return badge{Tone: row.tone, Text: row.text}
		}
	}
	return badge{Tone: toneQuiet, Text: phrase.Of(p.State)}
}

func (pg *pipelinePages) list(ctx context.Context, q *pageRequest) (any, error) {
	f := parseWorkFilter(q)
	v := &pipelinesView{Filter: f.form(q, "tenant")}
	v.Filter.Selectors = v.Filter.Selectors[1:] // pipelines have no kind
	query := readmodel.PipelineQuery{Tenants: f.Tenants, Since: f.Since, Page: readmodel.Page{After: q.Query.Get("after")}}
	known := q.Query.Get("state") == ""
	for _, s := range pipelineStates {
		if s.name == q.Query.Get("state") {
			query.States = []operatorv1.PipelineState{s.state}
			known = true
		}
	}
	if !known {
		v.Filter.Error = "Unknown pipeline state."
	}
	if v.Filter.Error != "" {
		v.Rail = pipelineRail(q, nil)
		v.Empty = emptyState{Title: "Invalid filter", Text: v.Filter.Error}
		return v, nil
	}
	counted := query
	counted.States = nil
	counted.Page = readmodel.Page{}
	counts, err := pg.model.CountPipelines(ctx, counted)
	if err != nil {
		return nil, err
	}
	v.Rail = pipelineRail(q, counts)
	rows, next, err := pg.model.Pipelines(ctx, query)
	if err != nil {
		return nil, err
	}
	for i := range rows {
		v.Rows = append(v.Rows, newPipelineRow(&rows[i], q.Now))
	}
	v.Pager = newPager(q, next)
	v.Empty = emptyState{
		Title: "No pipelines yet", Text: "A pipeline splits an input into chunks and runs a verified job for each.",
		Command: "shardy run primes.wasm --input ranges.bin --chunk-size 16 --output counts.bin",
	}
	if len(q.Query) > 0 {
		v.Empty = emptyState{Title: "No matching pipelines", Text: "Remove a filter to see more pipelines."}
	}
	return v, nil
}

// pipelineRail returns the links that filter the pipeline list by state, with their counts.
func pipelineRail(q *pageRequest, counts map[operatorv1.PipelineState]int64) []choice {
	var pairs []string
	var all int64
	for _, s := range pipelineStates {
		pairs = append(pairs, s.name, s.text)
		all += counts[s.state]
	}
	rail := choices(q, "state", "All", pairs...)
	if counts == nil {
		return rail
	}
	rail[0].Count = countText(all)
	for i, s := range pipelineStates {
		rail[i+1].Count = countText(counts[s.state])
		rail[i+1].Tone = s.tone
	}
	return rail
}

func newPipelineRow(p *readmodel.PipelineRow, now time.Time) pipelineRow {
	l := pipelineRow{
		ID:     p.ID,
		Name:   pipelineName(p),
		Href:   linkPipeline(p.ID),
		Tenant: sanitize(phrase.Clip(p.Tenant, maxCell)),
		State:  pipelineBadge(p),
		Stage: fmt.Sprintf("%d of %d",
			p.Stage+1, max(1, p.Stages)),
		Progress:  newProgress(p.Chunks, p.Settled, p.StageFailed),
		Failed:    formatCount(p.Failed),
		Submitted: p.Submitted,
		Took:      pipelineElapsed(p, now),
		Left:      timeRemaining(p, now),
	}
	return l
}

func pipelineName(p *readmodel.PipelineRow) string {
	if p.Name == "" {
		return "unnamed"
	}
	return phrase.Clip(sanitize(p.Name), 80)
}

// timeRemaining estimates how long the current stage will still take, from its average rate so far.
func timeRemaining(p *readmodel.PipelineRow, now time.Time) string {
	if p.State != operatorv1.PipelineState_PIPELINE_STATE_RUNNING {
		return ""
	}
	if awaitsChecks(p) {
		return "waiting for the checks"
	}
	ran := now.Sub(p.StageStarted)
	if p.Settled == 0 || p.Chunks == 0 || p.StageStarted.IsZero() || ran <= 0 {
		return "no estimate until a chunk is done"
	}
	chunks := float64(p.Chunks - min(p.Settled, p.Chunks))
	left := time.Duration(min(float64(ran)/float64(p.Settled)*chunks, float64(1000*24*time.Hour)))
	summary := "about " + formatRoughDuration(max(left, time.Second)) + " left"
	if p.Stage+1 < p.Stages {
		summary += " in this stage"
	}
	return summary
}

func pipelineElapsed(p *readmodel.PipelineRow, now time.Time) string {
	if p.Ended.IsZero() {
		return "for " + formatDuration(max(0, now.Sub(p.Submitted)))
	}
	return formatDuration(p.Ended.Sub(p.Submitted))
}
