package dashboard

import (
	"context"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// jobPages serves the job list, the page of one job, and its downloads.
type jobPages struct {
	model      *readmodel.Model
	log        logReader
	modules    *moduleCatalog
	content    blobReader
	ledger     *ledgerReader
	explainJob explainer
	reports    reportSource
	actions    Actions // nil if the dashboard is read-only
}

func (pg *jobPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{name: "jobs", route: "/jobs", title: "Jobs", nav: "jobs", live: true, view: pg.list},
			{name: "job", route: "/jobs/{id}", title: "Job", nav: "jobs", live: true, every: 5 * time.Second, view: pg.show},
		},
		actions: []action{
			{route: "/jobs/{id}/cancel", roles: access.Submitters, do: pg.cancel},
		},
		raws: []rawRoute{
			{route: "/jobs/{id}/history.json", serve: pg.downloadHistory},
			{route: "/jobs/{id}/output", serve: pg.downloadOutput},
			{route: "/jobs/{id}/output.png", serve: pg.outputImage},
			{route: "/jobs/{id}/input", serve: pg.downloadInput},
			{route: "/jobs/{id}/input.png", serve: pg.inputImage},
		},
	}
}

type jobsView struct {
	Filter filterForm
	Rail   []choice
	Jobs   table
	Pager  pager
}

// filterForm is the form that filters a list. Its values come from the page's URL.
type filterForm struct {
	Path      string
	Fields    []field    // text inputs
	Selectors []selector // filters with fixed values
	Active    []choice   // text filters in effect; each link removes one
	Hidden    map[string]string
	Error     string // why a value is invalid
}

// selector is a filter with a few fixed values, shown as links.
type selector struct {
	Name    string
	Choices []choice
}

// ageFilters lists the values of the "within" filter.
var ageFilters = []struct {
	name string
	age  time.Duration
	text string
}{
	{name: "1h", age: time.Hour, text: "1 h"},
	{name: "24h", age: 24 * time.Hour, text: "1 d"},
	{name: "168h", age: 7 * 24 * time.Hour, text: "7 d"},
}

// workFilter holds the filters that the lists of jobs, pipelines and dead letters share.
type workFilter struct {
	Tenants  []string
	Pipeline string
	Module   []byte
	Worker   []byte
	Kinds    []eventv1.JobKind
	Since    time.Time
	invalid  string
}

func (f *workFilter) setInvalid(format string, args ...any) {
	if f.invalid == "" {
		f.invalid = fmt.Sprintf(format, args...)
	}
}

// parseWorkFilter parses the filters in the URL. If a value is invalid, the invalid field explains
// why, and the caller shows an empty list.
func parseWorkFilter(q *pageRequest) workFilter {
	f := workFilter{Tenants: q.Viewer.Tenants}
	if t := q.Query.Get("tenant"); t != "" {
		f.Tenants = []string{}
		if q.Viewer.Sees(t) {
			f.Tenants = []string{t}
		}
	}
	f.Pipeline = q.Query.Get("pipeline")
	if f.Pipeline != "" && events.CheckEntityID(f.Pipeline) != nil {
		f.setInvalid("A pipeline ID must be 26 letters and digits.")
	}
	f.Module = f.hash(q, "module", "A module hash must be 64 hex digits.")
	f.Worker = f.hash(q, "worker", "A worker key must be 64 hex digits.")
	f.Kinds = f.kinds(q)
	if within := q.Query.Get("within"); within != "" {
		age := time.Duration(-1)
		for _, w := range ageFilters {
			if w.name == within {
				age = w.age
			}
		}
		if age < 0 {
			f.setInvalid("The within parameter must be 1h, 24h or 168h.")
		}
		f.Since = q.Now.Add(-age)
	}
	return f
}

func (f *workFilter) hash(q *pageRequest, param, wrong string) []byte {
	text := strings.TrimSpace(q.Query.Get(param))
	if text == "" {
		return nil
	}
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != 32 {
		f.setInvalid("%s", wrong)
	}
	return b
}

// kinds returns the job kinds to list, or nil for all. Jobs that test workers are listed only for
// viewers without a tenant restriction.
func (f *workFilter) kinds(q *pageRequest) []eventv1.JobKind {
	var all []eventv1.JobKind
	for _, k := range jobKinds(q.Viewer) {
		all = append(all, k.kind)
		if k.name == q.Query.Get("kind") {
			return []eventv1.JobKind{k.kind}
		}
	}
	if q.Query.Get("kind") != "" {
		f.setInvalid("Unknown job kind.")
	}
	if q.Viewer.Tenants == nil {
		return nil
	}
	return all
}

type jobKind struct {
	kind       eventv1.JobKind
	name, text string
}

func jobKinds(v Viewer) []jobKind {
	all := []jobKind{
		{kind: eventv1.JobKind_JOB_KIND_STANDARD, name: "standard", text: "Standard"},
		{kind: eventv1.JobKind_JOB_KIND_STRESS, name: "stress", text: "Stress"},
		{kind: eventv1.JobKind_JOB_KIND_LITE_TEST, name: "lite_test", text: "Lite test"},
		{kind: eventv1.JobKind_JOB_KIND_CHECK, name: "check", text: "Check"},
	}
	if v.Tenants != nil {
		return all[:2]
	}
	return all
}

// form returns the filter's form, with a text input for each parameter named in typed.
func (f *workFilter) form(q *pageRequest, typed ...string) filterForm {
	out := filterForm{Path: q.URL.Path, Error: f.invalid, Hidden: map[string]string{}}
	for _, name := range []string{"state", "reason", "kind", "within"} {
		if v := q.Query.Get(name); v != "" {
			out.Hidden[name] = v
		}
	}
	for _, name := range typed {
		if name == "worker" && !q.Viewer.Staff() {
			continue
		}
		value := phrase.Clip(sanitize(q.Query.Get(name)), maxCell)
		out.Fields = append(out.Fields, field{Name: name, Label: titleCase(name), Value: q.Query.Get(name), Max: 128})
		if value != "" {
			out.Active = append(out.Active, choice{Text: name + " " + shortID(value), Href: q.urlWith(name, "")})
		}
	}
	kinds := make([]string, 0, 6)
	for _, k := range jobKinds(q.Viewer) {
		kinds = append(kinds, k.name, k.text)
	}
	ages := make([]string, 0, 2*len(ageFilters))
	for _, w := range ageFilters {
		ages = append(ages, w.name, w.text)
	}
	out.Selectors = []selector{
		{Name: "Kind", Choices: choices(q, "kind", "Any", kinds...)},
		{Name: "Submitted within", Choices: choices(q, "within", "Any time", ages...)},
	}
	return out
}

func titleCase(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + identifierWords(s[1:])
}

func (pg *jobPages) list(ctx context.Context, q *pageRequest) (any, error) {
	f := parseWorkFilter(q)
	v := &jobsView{Filter: f.form(q, "tenant", "pipeline", "worker", "module")}
	pg.modules.labelFilter(ctx, &v.Filter, f.Module)
	v.Jobs = table{
		Caption: "Jobs",
		Columns: columns("Job", "State", "Tenant", "Results#", "Attempts#", "Submitted", "Took#"),
	}
	v.Jobs.Empty = emptyJobs(q)
	query := readmodel.JobQuery{
		Tenants: f.Tenants, Pipeline: f.Pipeline, Module: f.Module, Worker: f.Worker, Kinds: f.Kinds, Since: f.Since,
		Page: readmodel.Page{After: q.Query.Get("after")},
	}
	if f.Worker != nil && !q.Viewer.Staff() {
		return nil, errForbidden
	}
	var state string
	query.States, state = parseJobState(q)
	if state == "" && q.Query.Get("state") != "" {
		v.Filter.Error = "Unknown job state."
	}
	if v.Filter.Error != "" {
		v.Rail = jobRail(q, nil)
		v.Jobs.Empty = emptyState{Title: "Invalid filter", Text: v.Filter.Error}
		return v, nil
	}
	counted := query
	counted.States = nil
	counted.Page = readmodel.Page{}
	counts, err := pg.model.CountJobs(ctx, counted)
	if err != nil {
		return nil, err
	}
	v.Rail = jobRail(q, counts)
	rows, next, err := pg.model.Jobs(ctx, query)
	if err != nil {
		return nil, err
	}
	for i := range rows {
		v.Jobs.add(rows[i].ID, jobCells(&rows[i], q.Now)...)
	}
	v.Pager = newPager(q, next)
	return v, nil
}

func emptyJobs(q *pageRequest) emptyState {
	if len(q.Query) > 0 {
		return emptyState{Title: "No matching jobs", Text: "Remove a filter to see more jobs."}
	}
	return emptyState{
		Title:   "No jobs yet",
		Text:    "A job runs one module on one chunk of input. Several workers compute it, and their results are compared.",
		Command: "shardy run primes.wasm --input ranges.bin --chunk-size 16 --output counts.bin",
	}
}

// parseJobState parses the "state" filter. It returns nil and "" if the filter is absent or
// invalid.
func parseJobState(q *pageRequest) ([]operatorv1.JobState, string) {
	for _, s := range allJobStates() {
		if s.name == q.Query.Get("state") {
			return []operatorv1.JobState{s.state}, s.name
		}
	}
	return nil, ""
}

type jobStateRow struct {
	state      operatorv1.JobState
	name, text string
	tone       tone
}

// allJobStates lists the job states in lifecycle order.
func allJobStates() []jobStateRow {
	return []jobStateRow{
		{state: operatorv1.JobState_JOB_STATE_OPEN, name: "open", text: "Open", tone: toneRunning},
		{state: operatorv1.JobState_JOB_STATE_VERIFIED, name: "verified", text: "Verified", tone: toneVerified},
		{state: operatorv1.JobState_JOB_STATE_DEAD_LETTERED, name: "dead_lettered", text: "Dead letter", tone: toneDead},
		{state: operatorv1.JobState_JOB_STATE_CANCELLED, name: "cancelled", text: "Cancelled", tone: toneWaiting},
		{state: operatorv1.JobState_JOB_STATE_DISCARDED, name: "discarded", text: "Discarded", tone: toneWaiting},
	}
}

// jobBadge returns the badge for a job state.
func jobBadge(s operatorv1.JobState) badge {
	for _, row := range allJobStates() {
		if row.state == s {
			return badge{Tone: row.tone, Text: row.text}
		}
	}
	return badge{Tone: toneQuiet, Text: phrase.Of(s)}
}

func jobStateCell(s operatorv1.JobState) cell { b := jobBadge(s); return cell{Badge: &b} }

// jobRail returns the links that filter the job list by state, each with the number of jobs in that
// state.
func jobRail(q *pageRequest, counts map[operatorv1.JobState]int64) []choice {
	var pairs []string
	var all int64
	for _, s := range allJobStates() {
		pairs = append(pairs, s.name, s.text)
		all += counts[s.state]
	}
	rail := choices(q, "state", "All", pairs...)
	if counts == nil {
		return rail
	}
	rail[0].Count = countText(all)
	for i, s := range allJobStates() {
		rail[i+1].Count = countText(counts[s.state])
		rail[i+1].Tone = s.tone
	}
	return rail
}

// countText formats a count, with a plus sign if counting stopped at readmodel.CountLimit.
func countText(n int64) string {
	if n == readmodel.CountLimit {
		return formatCount(n) + "+"
	}
	return formatCount(n)
}

// jobCells returns the cells of a job in a list.
func jobCells(j *readmodel.JobRow, now time.Time) []cell {
	id := idCell(j.ID, linkJob(j.ID))
	if j.Pipeline != "" {
		id = id.withDetail(fmt.Sprintf("chunk %d of %s", j.Chunk, shortID(j.Pipeline)))
	}
	if j.SegmentOf != "" {
		id = id.withDetail("segment of " + shortID(j.SegmentOf))
	}
	st := jobStateCell(j.State)
	switch {
	case j.State == operatorv1.JobState_JOB_STATE_DEAD_LETTERED && j.Reason != 0:
		st = st.withDetail(phrase.Of(j.Reason))
	case j.Contradicted > 0:
		st = st.withDetail(phrase.Count(int(j.Contradicted), "worker") + " contradicted")
	case j.Mismatches > 0:
		st = st.withDetail("results differed")
	}
	results := countCell(j.Returned)
	results.Text = fmt.Sprintf("%d of %d", j.Returned, j.Slots)
	if j.Progress != nil && j.Slots == 0 {
		results.Text = phrase.Count(int(j.Progress.Segments), "segment")
	}
	took := emptyCell()
	if !j.Decided.IsZero() {
		took = durationCell(j.Decided.Sub(j.Submitted))
	}
	tenant := textCell(j.Tenant)
	if j.Kind != eventv1.JobKind_JOB_KIND_STANDARD {
		tenant = tenant.withDetail(phrase.Of(j.Kind))
	}
	return []cell{id, st, tenant, results, countCell(j.Attempts), timeCell(j.Submitted), took}
}
