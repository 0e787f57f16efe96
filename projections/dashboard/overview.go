package dashboard

import (
	"context"
	"encoding/hex"
	"strconv"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// overviewPages serves the front page.
type overviewPages struct {
	model   *readmodel.Model
	runner  Runner
	log     Log
	ledger  Ledger                                 // nil if there is no ledger
	figures func(context.Context) (Figures, error) // may be nil
	actions Actions                                // nil if the dashboard is read-only
}

func (pg *overviewPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{
				name: "overview", route: "/{$}", title: "Overview", nav: "overview", live: true, every: 2 * time.Second, view: pg.overview,
			},
		},
	}
}

// statistic is a headline number with a link to its details.
type statistic struct {
	Name, Value, Href string
	Tone              tone
}

// Glyph returns the symbol for the statistic's tone.
func (f statistic) Glyph() string { return glyphs[f.Tone] }

type overviewView struct {
	Statistics   []statistic
	Staff        bool
	FirstRun     bool // no job has been submitted and no worker has registered
	Chart        chart
	Spans        []choice
	Latency      []property // from submission to verdict
	Tiers        table
	WrongResults table // workers that returned wrong results and are not banned
	Projections  table
	Mismatches   table
	DeadLetters  table
	Note         string // notice about the state of the process
	Warnings     []string
	DiskForecast string
	History      string // describes the log's horizon
	Incomplete   string // says that the chart lacks dropped work
}

// recentRows is the number of rows in the short lists of summary pages.
const recentRows = 6

func (pg *overviewPages) overview(ctx context.Context, q *pageRequest) (any, error) {
	v := &overviewView{Staff: q.Viewer.Staff()}
	if err := pg.addStatistics(ctx, q, v); err != nil {
		return nil, err
	}
	dead, _, err := pg.model.DeadLetters(ctx, readmodel.DeadLetterQuery{Page: readmodel.Page{Limit: recentRows}, Tenants: q.Viewer.Tenants})
	if err != nil {
		return nil, err
	}
	v.DeadLetters = deadLetterTable(dead)
	mismatches, err := pg.recentMismatches(ctx, q.Viewer)
	if err != nil {
		return nil, err
	}
	v.Mismatches = mismatchTable(mismatches)
	if !v.Staff {
		return v, nil
	}
	s := chartSpanByName(q.Query.Get("span"))
	since, until := s.bounds(q.Now)
	points, err := pg.model.Throughput(ctx, since, until, s.step)
	if err != nil {
		return nil, err
	}
	v.Chart = throughputChart(points, s)
	took, err := pg.model.Latency(ctx, since, q.Now)
	if err != nil {
		return nil, err
	}
	if took.Jobs > 0 {
		v.Latency = []property{
			{"Submission to verdict, p50", durationCell(took.P50)}, {"p99", durationCell(took.P99)}, {"Client jobs verified", countCell(took.Jobs)},
		}
	}
	for i, other := range chartSpans {
		name := other.name
		if i == 0 {
			name = ""
		}
		v.Spans = append(v.Spans, choice{Text: other.text, Href: q.urlWith("span", name), Selected: other.name == s.name})
	}
	v.Projections = pg.lagTable(ctx)
	if err := pg.addHistory(ctx, q, v, since); err != nil {
		return nil, err
	}
	return v, pg.addWorkerTables(ctx, q, v)
}

// addHistory describes the log's horizon, and its effect on a chart that begins at the given time.
func (pg *overviewPages) addHistory(ctx context.Context, q *pageRequest, v *overviewView, since time.Time) error {
	base, _ := logread.Horizon(ctx, pg.log) // The overview must also work while the log is unavailable.
	if base != nil {
		v.History = "At the latest drop, history was kept for at least " + phrase.Period(time.Duration(base.KeepMs)*time.Millisecond) + "; " +
			logread.DescribeHorizon(base, q.Viewer.seesBackups())
	}
	totals, err := pg.model.Totals(ctx)
	if totals.IncompleteBefore.After(since) {
		v.Incomplete = "The read model was rebuilt after history had been dropped, so the figures before " +
			totals.IncompleteBefore.Format("2006-01-02 15:04 UTC") + " are incomplete"
	}
	return err
}

// addStatistics adds the job counts by state, the ledger height and the in-memory statistics to v.
func (pg *overviewPages) addStatistics(ctx context.Context, q *pageRequest, v *overviewView) error {
	counts, err := pg.model.CountJobs(ctx, readmodel.JobQuery{Tenants: q.Viewer.Tenants})
	if err != nil {
		return err
	}
	total := int64(0)
	for _, s := range jobStates {
		n := counts[s.state]
		total += n
		href := withQuery(linkJobs(), "state", s.name)
		if s.state == operatorv1.JobState_JOB_STATE_DEAD_LETTERED {
			href = linkDeadLetters()
		}
		v.Statistics = append(v.Statistics, statistic{s.text, formatFilteredCount(n, q.Viewer.Tenants != nil), href, s.tone})
	}
	v.FirstRun = total == 0
	if l := pg.ledger; l != nil {
		v.Statistics = append(v.Statistics, statistic{"Ledger height", formatCount(l.Height()), linkLedger(), toneQuiet})
	}
	if !v.Staff || pg.figures == nil {
		return nil
	}
	f, err := pg.figures(ctx)
	if err != nil {
		return err
	}
	v.Statistics = append(
		v.Statistics,
		statistic{"Slots waiting", formatCount(f.WaitingSlots), withQuery(linkJobs(), "state", "open"), toneWaiting},
		statistic{"In flight", formatCount(f.InFlight), withQuery(linkJobs(), "state", "open"), toneRunning},
	)
	v.Warnings = f.Warnings
	v.DiskForecast = capitalize(f.DiskForecast)
	switch {
	case f.Draining:
		v.Note = "The process is shutting down and dispatches no new work."
	case f.Recovering > 0:
		v.Note = "Recovering jobs and pipelines that were open before the restart: " + formatCount(f.Recovering) + " remaining."
	}
	return nil
}

// recentMismatches returns the latest mismatches that v may see.
func (pg *overviewPages) recentMismatches(ctx context.Context, v Viewer) ([]readmodel.Mismatch, error) {
	limit := recentRows
	if v.Tenants != nil {
		limit = 200
	}
	rows, _, err := pg.model.Mismatches(ctx, readmodel.Page{Limit: limit})
	own := rows[:0]
	for _, m := range rows {
		if v.Sees(m.Tenant) && len(own) < recentRows {
			own = append(own, m)
		}
	}
	return own, err
}

// notBanned lists every worker state except banned.
var notBanned = []readmodel.WorkerState{
	readmodel.WorkerConnected, readmodel.WorkerDisconnected, readmodel.WorkerRejected, readmodel.WorkerDraining, readmodel.WorkerQuarantined,
}

// addWorkerTables adds the worker counts by tier and the list of workers that returned wrong
// results to v.
func (pg *overviewPages) addWorkerTables(ctx context.Context, q *pageRequest, v *overviewView) error {
	tiers, err := countTiers(ctx, pg.model, pg.figures)
	if err != nil {
		return err
	}
	v.Tiers = table{
		Caption: "Workers by tier", Compact: true, Columns: columns("Tier", "Connected#", "Idle#", "Draining#", "Known#"),
		Empty: emptyState{
			Title: "No workers yet",
			Text: "A worker connects over WebSocket and is identified by its own key. A binary built with -tags wasmtime runs Go " +
				"programs about twice as fast. Start a worker on this machine:",
			Command: workerCommand,
		},
	}
	v.WrongResults = table{Caption: "Workers with wrong results", Compact: true, Columns: columns("Worker", "State", "Record", "Last seen~")}
	rows, _, err := pg.model.Workers(ctx, readmodel.WorkerQuery{CaughtFirst: true, States: notBanned, Page: readmodel.Page{Limit: recentRows}})
	if err != nil {
		return err
	}
	for i := range rows {
		if w := &rows[i]; readmodel.Caught(w.Record) {
			v.WrongResults.add(hex.EncodeToString(w.Key), workerCell(w.Key), workerStatusWithBan(pg.actions, q, w), recordCell(w.Record), timeCell(w.LastSeen))
			v.WrongResults.Rows[len(v.WrongResults.Rows)-1].Tone = toneDead
		}
	}
	for _, t := range tiers {
		v.FirstRun = false
		v.Tiers.add(strconv.Itoa(int(t.tier)), linkCell(tierText(t.tier), withQuery(linkWorkers(), "tier", strconv.Itoa(int(t.tier)))),
			countCell(t.by[readmodel.WorkerConnected]), t.idle, countCell(t.by[readmodel.WorkerDraining]), countCell(t.known))
	}
	return nil
}

// lagTable shows how far each projection lags behind the log.
func (pg *overviewPages) lagTable(ctx context.Context) table {
	t := table{Caption: "Projections", Compact: true, Columns: columns("Projection", "State", "Behind#")}
	head, err := pg.log.Head(ctx)
	for _, s := range pg.runner.Status() {
		if err != nil {
			head = s.Head
		}
		t.add(s.Name, linkCell(s.Name, linkProjections()), projectionState(s), cell{Text: behindText(s, head)})
	}
	return t
}

// projectionState returns the badge for a projection's status.
func projectionState(s projections.Status) cell {
	switch {
	case s.Err != nil:
		return badgeCell(toneDead, "Failing")
	case s.Live:
		return badgeCell(toneVerified, "Live")
	}
	return badgeCell(toneRunning, "Catching up")
}

// jobStates lists the job states in lifecycle order, with their labels on the overview.
var jobStates = []struct {
	state operatorv1.JobState
	name  string // value in URLs
	text  string
	tone  tone
}{
	{operatorv1.JobState_JOB_STATE_OPEN, "open", "Open", toneRunning},
	{operatorv1.JobState_JOB_STATE_VERIFIED, "verified", "Verified", toneVerified},
	{operatorv1.JobState_JOB_STATE_DEAD_LETTERED, "dead_lettered", "Dead letters", toneDead},
	{operatorv1.JobState_JOB_STATE_CANCELLED, "cancelled", "Cancelled", toneWaiting},
	{operatorv1.JobState_JOB_STATE_DISCARDED, "discarded", "Discarded", toneWaiting},
}

// jobState returns a cell with the badge for a job state.
func jobState(s operatorv1.JobState) cell {
	switch s {
	case operatorv1.JobState_JOB_STATE_DEAD_LETTERED:
		return badgeCell(toneDead, "Dead letter")
	case operatorv1.JobState_JOB_STATE_UNSPECIFIED:
		return badgeCell(toneQuiet, "Unknown")
	}
	for _, known := range jobStates {
		if known.state == s {
			return badgeCell(known.tone, known.text)
		}
	}
	return badgeCell(toneQuiet, s.String())
}

func mismatchTable(rows []readmodel.Mismatch) table {
	t := table{
		Caption: "Recent mismatches", Compact: true, Columns: columns("Job", "Votes", "State", "When"),
		Empty: emptyState{Title: "No mismatches", Text: "Replicas have agreed on every result so far."},
	}
	for _, m := range rows {
		t.add(m.Job+"-"+strconv.Itoa(int(m.Round))+"-"+strconv.Itoa(int(m.Wave)), idCell(m.Job, linkJob(m.Job)),
			cell{Text: votesText(m.Votes), Title: "identity groups behind each result in wave " + strconv.Itoa(int(m.Wave))}, jobState(m.State), timeCell(m.At))
	}
	return t
}

// votesText formats the number of identity groups behind each result, for example "1 : 1".
func votesText(votes []*eventv1.Vote) string {
	s := ""
	for i, v := range votes {
		if i > 0 {
			s += " : "
		}
		if i == 4 {
			return s + "…"
		}
		s += strconv.Itoa(int(v.GetGroups()))
	}
	return s
}

func deadLetterTable(rows []readmodel.DeadLetter) table {
	t := table{
		Caption: "Recent dead letters", Compact: true, Columns: columns("Job", "Reason", "When"),
		Empty: emptyState{Title: "No dead letters", Text: "Jobs that could not be completed are kept here so that you can inspect and requeue them."},
	}
	for _, l := range rows {
		reason := enumWords(l.Reason.String(), "DEAD_LETTER_REASON_")
		t.add(l.Job, idCell(l.Job, linkJob(l.Job)), badgeCell(toneDead, sentenceCase(reason)).withDetail(l.Detail), timeCell(l.At))
	}
	return t
}

// behindText formats a projection's lag behind the head of the log.
func behindText(s projections.Status, head events.Position) string {
	if s.Position >= head {
		return "0"
	}
	return lagText(s.Lag)
}

// lagText formats the lag of a reader that has not reached the head of the log.
func lagText(lag time.Duration) string {
	if lag < time.Second {
		return "< 1 s"
	}
	return formatDuration(lag)
}

// FirstRunHint returns the message that suggests a first command on a new installation.
func (v *overviewView) FirstRunHint() emptyState {
	return emptyState{
		Title: "No jobs have run yet", Text: "Run a module on a file. The file is split into chunks, two workers compute each chunk, and their results are compared.",
		Command: "shardy run primes.wasm --input ranges.bin --chunk-size 16 --output counts.bin",
	}
}
