package dashboard

import (
	"context"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// deadLetterPages serves the dead-letter pages and the forms that requeue, edit and discard
// dead letters.
type deadLetterPages struct {
	model   *readmodel.Model
	log     logReader
	modules *moduleCatalog
	content blobReader
	actions Actions // nil if the dashboard is read-only
}

func (pg *deadLetterPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{name: "deadletters", route: "/deadletters", title: "Dead letters", nav: "deadletters", live: true, view: pg.list},
			{name: "deadletterplan", route: "/deadletters/plan", title: "Dry run", nav: "deadletters", view: pg.showPlan},
			{
				name:  "deadletter",
				route: "/deadletters/{id}",
				title: "Dead letter",
				nav:   "deadletters",
				live:  true,
				view:  pg.show,
			},
		},
		actions: []action{
			{route: "/deadletters/plan", roles: access.Submitters, do: pg.redirectToPlan},
			{route: "/deadletters/settle", roles: access.Submitters, do: pg.executePlan},
			{route: "/deadletters/{id}/requeue", roles: access.Submitters, do: pg.requeue},
			{route: "/deadletters/{id}/discard", roles: access.Submitters, do: pg.discard},
			{route: "/deadletters/{id}/edit", roles: access.Submitters, do: pg.edit},
		},
	}
}

type deadLettersView struct {
	Filter  filterForm
	Rail    []choice
	Rows    []deadLetterRow
	Empty   emptyState
	Pager   pager
	Matches int64             // number of dead letters that match all filters
	Hidden  map[string]string // the filters, as hidden inputs of the bulk form
	Back    string
}

type deadLetterRow struct {
	ID, Href  string
	Reason    badge
	Detail    string
	Kind      string // empty for a standard job
	Tenant    string
	Chunk     string
	ChunkHref string
	Attempts  string
	Round     string
	At        cell
}

// deadLetterReasons lists the reasons for dead-lettering in display order. The reason that concerns
// ringers must be last; see visibleReasonCount.
var deadLetterReasons = []struct {
	reason     eventv1.DeadLetterReason
	name, text string
}{
	{
		reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_DELIVERY_EXHAUSTED,
		name:   "delivery_exhausted",
		text:   "Delivery exhausted",
	},
	{reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM, name: "no_quorum", text: "No quorum"},
	{reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED, name: "job_failed", text: "Job failed"},
	{reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_RINGER_FAILED, name: "ringer_failed", text: "Ringer failed"},
}

// visibleReasonCount returns how many leading entries of deadLetterReasons v may see. A viewer who
// is restricted to tenants does not see the last one, which concerns ringers.
func visibleReasonCount(v Viewer) int {
	if v.Tenants != nil {
		return len(deadLetterReasons) - 1
	}
	return len(deadLetterReasons)
}

// parseDeadLetterQuery parses the filters in the URL. If one is invalid, f.invalid explains why.
func parseDeadLetterQuery(q *pageRequest) (query readmodel.DeadLetterQuery, f workFilter) {
	f = parseWorkFilter(q)
	query = readmodel.DeadLetterQuery{
		Kinds:    f.Kinds,
		Tenants:  f.Tenants,
		Pipeline: f.Pipeline,
		Module:   f.Module,
		Since:    f.Since,
	}
	name := q.Query.Get("reason")
	for _, r := range deadLetterReasons[:visibleReasonCount(q.Viewer)] {
		if r.name == name {
			query.Reasons = []eventv1.DeadLetterReason{r.reason}
		}
	}
	if name != "" && query.Reasons == nil {
		f.setInvalid("Unknown dead-letter reason.")
	}
	return query, f
}

// deadLetterFilters lists the query parameters that filter the dead-letter list.
var deadLetterFilters = []string{"reason", "kind", "tenant", "pipeline", "module", "within"}

func (pg *deadLetterPages) list(ctx context.Context, q *pageRequest) (any, error) {
	query, f := parseDeadLetterQuery(q)
	v := &deadLettersView{
		Filter: f.form(q, "tenant", "pipeline", "module"),
		Hidden: map[string]string{},
		Back:   q.urlWith(),
	}
	pg.modules.labelFilter(ctx, &v.Filter, f.Module)
	v.Filter.Selectors[1].Name = "Dead-lettered within"
	for _, name := range deadLetterFilters {
		if value := q.Query.Get(name); value != "" {
			v.Hidden[name] = value
		}
	}
	v.Empty = emptyState{
		Title:   "No dead letters",
		Text:    "A job appears here when it cannot be completed: no worker returned a result, the results disagreed, or the module failed.",
		Command: "shardy dlq watch",
	}
	if len(v.Hidden) > 0 {
		v.Empty = emptyState{Title: "No matching dead letters", Text: "Remove a filter to see more dead letters."}
	}
	if f.invalid != "" {
		v.Rail = deadLetterRail(q, nil)
		v.Empty = emptyState{Title: "Invalid filter", Text: f.invalid}
		return v, nil
	}
	counted := query
	counted.Reasons = nil
	counts, err := pg.model.CountDeadLetters(ctx, counted)
	if err != nil {
		return nil, err
	}
	v.Rail = deadLetterRail(q, counts)
	for _, r := range deadLetterReasons {
		if query.Reasons == nil || query.Reasons[0] == r.reason {
			v.Matches += counts[r.reason]
		}
	}
	query.Page = readmodel.Page{After: q.Query.Get("after")}
	rows, next, err := pg.model.DeadLetters(ctx, query)
	if err != nil {
		return nil, err
	}
	for i := range rows {
		v.Rows = append(v.Rows, newDeadLetterRow(&rows[i]))
	}
	v.Pager = newPager(q, next)
	return v, nil
}

func newDeadLetterRow(r *readmodel.DeadLetter) deadLetterRow {
	l := deadLetterRow{
		ID:     r.Job,
		Href:   linkDeadLetter(r.Job),
		Reason: badge{Tone: toneDead, Text: phrase.Of(r.Reason)},
		Detail: phrase.Clip(sanitize(r.Detail), maxCell),
		Tenant: phrase.Clip(sanitize(r.Tenant),
			maxCell),
		Chunk:    "–",
		Attempts: formatCount(r.Attempts),
		Round:    formatCount(r.Round),
		At:       timeCell(r.At),
	}
	if r.Kind != eventv1.JobKind_JOB_KIND_STANDARD {
		l.Kind = phrase.Of(r.Kind)
	}
	if r.Pipeline != "" {
		l.Chunk, l.ChunkHref = fmt.Sprintf("chunk %d of %s", r.Chunk, shortID(r.Pipeline)), linkPipeline(r.Pipeline)
	}
	return l
}

// deadLetterRail returns the links that filter the dead-letter list by reason, with their counts.
func deadLetterRail(q *pageRequest, counts map[eventv1.DeadLetterReason]int64) []choice {
	known := deadLetterReasons[:visibleReasonCount(q.Viewer)]
	var pairs []string
	var all int64
	for _, r := range known {
		pairs = append(pairs, r.name, r.text)
		all += counts[r.reason]
	}
	rail := choices(q, "reason", "All", pairs...)
	if counts == nil {
		return rail
	}
	rail[0].Count = countText(all)
	for i, r := range known {
		rail[i+1].Count = countText(counts[r.reason])
		if counts[r.reason] > 0 {
			rail[i+1].Tone = toneDead
		}
	}
	return rail
}
