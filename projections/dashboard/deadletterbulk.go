package dashboard

import (
	"context"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxBulk is the maximum number of dead letters in one bulk operation. If more match, the operator
// must repeat the operation.
const maxBulk = 500

// The bulk operations, as they appear in the "do" parameter.
const (
	opRequeue = "requeue"
	opDiscard = "discard"
)

var pastTense = map[string]string{opRequeue: "requeued", opDiscard: "discarded"}

// planView is the data of the page that shows the dry run of a bulk operation on dead letters.
type planView struct {
	Do       string
	Done     string // past participle of Do
	Lines    []planRow
	Accepted int
	Refused  int
	Summary  string
	IDs      string
	Back     string
	Danger   bool
	Empty    emptyState
}

// PageTitle returns a title with the name of the operation.
func (v *planView) PageTitle() string { return titleCase(v.Do) + ": dry run" }

type planRow struct {
	ID, Href string
	Reason   badge
	Detail   string
	Outcome  badge
	Why      string
}

// redirectToPlan handles the bulk form of the dead-letter list by redirecting to the plan, a page
// that shows the outcome of a dry run.
func (pg *deadLetterPages) redirectToPlan(_ context.Context, q *pageRequest) (done, to string, err error) {
	do, all := strings.CutSuffix(q.Form.Get("do"), "-all")
	if pastTense[do] == "" {
		return "", "", badRequest("the operation must be requeue or discard")
	}
	pairs := []string{"do", do}
	for _, name := range deadLetterFilters {
		pairs = append(pairs, name, q.Form.Get(name))
	}
	if all {
		return "", withQuery("/deadletters/plan", append(pairs, "all", "yes")...), nil
	}
	ids, err := parseBulkIDs(q.Form["id"])
	if err != nil {
		return "", "", err
	}
	if len(ids) == 0 {
		return "", "", &Refusal{Code: "NOTHING_CHOSEN", Text: "Nothing was selected. Select at least one dead letter."}
	}
	return "", withQuery("/deadletters/plan", append(pairs, "ids", strings.Join(ids, ","))...), nil
}

// parseBulkIDs splits and validates the comma-separated job IDs of a form or URL.
func parseBulkIDs(texts []string) ([]string, error) {
	var ids []string
	for _, t := range texts {
		for id := range strings.SplitSeq(t, ",") {
			if id == "" {
				continue
			}
			if err := events.CheckEntityID(id); err != nil {
				return nil, err
			}
			ids = append(ids, id)
		}
	}
	if len(ids) > maxBulk {
		return nil, badRequest(fmt.Sprintf("at most %d dead letters can be processed at once", maxBulk))
	}
	return ids, nil
}

// showPlan shows the outcome that a bulk operation would have for each dead letter. It writes
// nothing.
func (pg *deadLetterPages) showPlan(ctx context.Context, q *pageRequest) (any, error) {
	v := &planView{Do: q.Query.Get("do"), Done: pastTense[q.Query.Get("do")]}
	switch {
	case v.Done == "":
		return nil, errNotFound
	case pg.actions == nil:
		return nil, errReadOnly
	case !q.Viewer.mayAct(access.Submitters):
		return nil, errForbidden
	}
	v.Danger = v.Do == opDiscard
	v.Back = planBackLink(q)
	ids, rest, err := pg.plannedIDs(ctx, q)
	if err != nil {
		return nil, err
	}
	outcomes, err := pg.apply(ctx, q, v.Do, ids, "dry run", true)
	if err != nil {
		return nil, err
	}
	for _, o := range outcomes {
		v.Lines = append(v.Lines, pg.planRow(ctx, q, o, v))
	}
	v.Summary = fmt.Sprintf("%s would be %s", titleCase(phrase.Count(v.Accepted, "dead letter")), v.Done)
	if v.Refused > 0 {
		v.Summary += fmt.Sprintf(", %d rejected", v.Refused)
	}
	v.Summary += ". Nothing has been written yet."
	if rest {
		v.Summary += fmt.Sprintf(" More dead letters match; this plan covers the first %d.", maxBulk)
	}
	v.Empty = emptyState{Title: "Nothing to do", Text: "No dead letters match any more."}
	return v, nil
}

func planBackLink(q *pageRequest) string {
	var pairs []string
	for _, name := range deadLetterFilters {
		pairs = append(pairs, name, q.Query.Get(name))
	}
	return withQuery(linkDeadLetters(), pairs...)
}

// plannedIDs returns the IDs of the dead letters that a bulk operation applies to: those that the
// URL lists, or up to maxBulk that match its filter. rest reports whether the filter matches more.
func (pg *deadLetterPages) plannedIDs(ctx context.Context, q *pageRequest) (ids []string, rest bool, err error) {
	if q.Query.Get("all") == "" {
		ids, err = parseBulkIDs(q.Query["ids"])
		return ids, false, err
	}
	query, f := parseDeadLetterQuery(q)
	if f.invalid != "" {
		return nil, false, badRequest(f.invalid)
	}
	query.Page = readmodel.Page{Limit: maxBulk}
	rows, next, err := pg.model.DeadLetters(ctx, query)
	for i := range rows {
		ids = append(ids, rows[i].Job)
	}
	return ids, next != "", err
}

// planRow returns the row for one dead letter on the dry-run page and adds it to the totals in v.
func (pg *deadLetterPages) planRow(ctx context.Context, q *pageRequest, o Outcome, v *planView) planRow {
	l := planRow{ID: o.Job, Href: linkDeadLetter(o.Job), Reason: badge{Tone: toneQuiet, Text: "unknown"}}
	if j, err := pg.model.Job(ctx, o.Job); err == nil && q.Viewer.seesJob(j.Tenant, j.Kind) {
		l.Reason, l.Detail = badge{Tone: toneDead, Text: phrase.Of(j.Reason)}, phrase.Clip(sanitize(j.Detail), maxCell)
		if j.State != operatorv1.JobState_JOB_STATE_DEAD_LETTERED {
			l.Reason = jobBadge(j.State)
		}
	}
	if o.Refusal != nil {
		v.Refused++
		l.Outcome, l.Why = badge{Tone: toneMismatch, Text: "rejected"}, phrase.Clip(sanitize(o.Refusal.Text), maxCell)
		return l
	}
	v.Accepted++
	l.Outcome = badge{Tone: toneVerified, Text: "will be " + v.Done}
	v.IDs += "," + o.Job
	return l
}

// apply requeues or discards the dead letters that the viewer may see. It rejects the others as if
// they did not exist.
func (pg *deadLetterPages) apply(
	ctx context.Context, q *pageRequest, do string, ids []string, reason string, dry bool,
) ([]Outcome, error) {
	if pg.actions == nil {
		return nil, errReadOnly
	}
	mine, foreign, err := pg.partitionVisible(ctx, q, ids)
	if err != nil || len(mine) == 0 {
		return foreign, err
	}
	act := pg.actions.RequeueJobs
	if do == opDiscard {
		act = pg.actions.DiscardJobs
	}
	outcomes, err := act(ctx, q.Viewer.Name, mine, reason, dry)
	return append(outcomes, foreign...), err
}

func (pg *deadLetterPages) partitionVisible(
	ctx context.Context, q *pageRequest, ids []string,
) (mine []string, foreign []Outcome, err error) {
	if q.Viewer.Tenants == nil {
		return ids, nil, nil
	}
	for _, id := range ids {
		j, err := pg.model.Job(ctx, id)
		switch {
		case err == nil && q.Viewer.seesJob(j.Tenant, j.Kind):
			mine = append(mine, id)
		case err == nil || isNotFound(err):
			foreign = append(foreign, Outcome{
				Job:     id,
				Refusal: &Refusal{Code: "NOT_FOUND", Text: "There is no such dead letter."},
			})
		default:
			return nil, nil, err
		}
	}
	return mine, foreign, nil
}

// executePlan performs a bulk operation that the operator has confirmed.
func (pg *deadLetterPages) executePlan(ctx context.Context, q *pageRequest) (done, to string, err error) {
	do := q.Form.Get("do")
	if pastTense[do] == "" {
		return "", "", badRequest("the operation must be requeue or discard")
	}
	reason, err := q.reason()
	if err != nil {
		return "", "", err
	}
	ids, err := parseBulkIDs(q.Form["ids"])
	if err != nil {
		return "", "", err
	}
	outcomes, err := pg.apply(ctx, q, do, ids, reason, false)
	if err != nil {
		return "", "", err
	}
	return bulkSummary(do, outcomes)
}

// bulkSummary summarises the outcomes of a bulk operation. It returns a *Refusal if none succeeded.
func bulkSummary(do string, outcomes []Outcome) (done, to string, err error) {
	settled := 0
	refused := 0
	why := ""
	for _, o := range outcomes {
		if o.Refusal == nil {
			settled++
			continue
		}
		refused++
		if why == "" {
			why = o.Refusal.Text
		}
	}
	summary := fmt.Sprintf("%s %s.", titleCase(phrase.Count(settled, "dead letter")), pastTense[do])
	if refused > 0 {
		summary += fmt.Sprintf(" %s rejected: %s", titleCase(phrase.Count(refused, "other")), why)
	}
	if settled == 0 {
		return "", "", &Refusal{Code: "REFUSED", Text: summary}
	}
	return summary, linkDeadLetters(), nil
}
