package dashboard

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Deletions deletes content and lists the deletions. It reports errors like [Actions].
type Deletions interface {
	// Delete requests a deletion on behalf of the named user, and MUST check that user's rights.
	Delete(ctx context.Context, by string, req *operatorv1.DeleteContentRequest) error
	// List returns a page of what a viewer with these tenants may see. nil means all tenants.
	List(ctx context.Context, tenants []string, pageToken string) (*operatorv1.ListDeletionsResponse, error)
}

// deletionPages serves the list of deletions, and the forms that request one.
type deletionPages struct {
	source   Deletions // nil if content cannot be deleted
	readOnly bool
}

func linkDeletions() string { return "/deletions" }

func (pg *deletionPages) routes() routeSet {
	return routeSet{
		pages: []page{
			{
				name:  "deletions",
				route: linkDeletions(),
				title: "Deletions",
				nav:   "deletions",
				live:  true,
				every: 5 * time.Second,
				view:  pg.list,
			},
		},
		actions: []action{{route: linkDeletions() + "/{scope}", roles: access.Submitters, do: pg.request}},
	}
}

type deletionsView struct {
	Forms     []*form
	Deletions table
	Pager     pager
}

const deletionWarning = "Inputs, outputs and modules that no other work uses are erased. This cannot be undone."

func (pg *deletionPages) list(ctx context.Context, q *pageRequest) (any, error) {
	v := &deletionsView{Deletions: table{
		Caption: "Deletions",
		Columns: columns("Content", "State", "Tenant~", "Requested by", "Jobs#~", "Released#", "Erased#~", "Kept#~", "When~"),
		Empty: emptyState{
			Title:   "Nothing was deleted",
			Text:    "The page of a job or a pipeline has a form that deletes its content.",
			Command: "shardy pipeline delete 01k9x2",
		},
	}}
	if pg.source == nil {
		return v, nil
	}
	res, err := pg.source.List(ctx, q.Viewer.Tenants, q.Query.Get("after"))
	if err != nil {
		return nil, err
	}
	for _, d := range res.Deletions {
		v.Deletions.add(d.Id, deletionCells(d)...)
	}
	v.Pager = newPager(q, res.NextPageToken)
	for _, open := range []bool{false, true} {
		f := deleteForm("tenant", "", open)
		f.Fields = []field{{Name: "tenant", Label: "Tenant", Max: 128}}
		f.Button = "Delete a tenant's content"
		if open {
			f.Button = "Cancel a tenant's work and delete its content"
		}
		v.Forms = append(v.Forms, f)
	}
	return v, nil
}

func deletionCells(d *operatorv1.Deletion) []cell {
	r, t := d.Request, d.Totals
	target := textCell(narrate.DeletionTarget(r).String())
	switch r.GetScope() {
	case eventv1.DeletionScope_DELETION_SCOPE_JOB:
		target.Href = linkJob(r.Work)
	case eventv1.DeletionScope_DELETION_SCOPE_PIPELINE:
		target.Href = linkPipeline(r.Work)
	}
	state := badgeCell(toneWaiting, sentenceCase(phrase.Of(d.State)))
	if d.Postponed {
		state = badgeCell(toneWaiting, "Postponed").withDetail("a part has failed and will be retried")
	}
	jobs := emptyCell()
	released := emptyCell()
	erased := emptyCell()
	kept := emptyCell()
	if t != nil {
		state = badgeCell(toneVerified, "Finished")
		jobs = countCell(t.Jobs)
		released = bytesCell(t.ReleasedBytes)
	}
	if t != nil && !d.Withheld {
		erased, kept = bytesCell(t.ErasedBytes), bytesCell(t.KeptBytes)
	}
	if t.GetOpen() > 0 {
		state = state.withDetail(fmt.Sprintf("%d left, because still open", t.Open))
	}
	return []cell{
		target, state, textCell(r.GetTenant()), textCell(r.GetBy()).withDetail(r.GetReason()), jobs, released, erased, kept,
		timeCell(time.UnixMicro(r.GetAtUs())),
	}
}

// deleteForm returns the form that deletes a job, a pipeline or a tenant. If open is set, it cancels open work.
func deleteForm(scope, id string, open bool) *form {
	f := &form{
		Action: linkDeletions() + "/" + scope, Button: "Delete content", Danger: true, Reason: true, Confirm: deletionWarning,
		Hidden: map[string]string{},
	}
	if id != "" {
		f.Hidden[scope] = id
	}
	if open {
		f.Hidden["cancel"] = "yes"
		f.Confirm = "Open work is cancelled. " + f.Confirm
	}
	return f
}

func (pg *deletionPages) request(ctx context.Context, q *pageRequest) (done, to string, err error) {
	if pg.source == nil || pg.readOnly {
		return "", "", errReadOnly
	}
	req := &operatorv1.DeleteContentRequest{Cancel: q.Form.Get("cancel") == "yes"}
	req.Reason, err = q.reason()
	if err != nil {
		return "", "", err
	}
	switch id := strings.TrimSpace(q.Form.Get(q.Path["scope"])); q.Path["scope"] {
	case "job":
		req.Target = &operatorv1.DeleteContentRequest_Job{Job: id}
	case "pipeline":
		req.Target = &operatorv1.DeleteContentRequest_Pipeline{Pipeline: id}
	case "tenant":
		req.Target = &operatorv1.DeleteContentRequest_Tenant{Tenant: id}
	default:
		return "", "", errNotFound
	}
	return "The deletion was requested.", linkDeletions(), pg.source.Delete(ctx, q.Viewer.Name, req)
}

// deletedNotice returns a sentence that says when and by whom the content of a job or a pipeline was
// deleted, or "" if it was not.
func (lr logReader) deletedNotice(ctx context.Context, at actors.Address) (string, error) {
	records, err := lr.readBack(ctx, at.Stream(), 2) // Only a discard can follow the deletion.
	for _, r := range records {
		if f, ok := r.Fact.(*eventv1.ContentDeleted); ok {
			return sentence(sanitize(actors.Deleted(f).Error())), nil
		}
	}
	return "", err
}

// refuseDeleted returns an error unless a job or a pipeline may still serve its content.
func (lr logReader) refuseDeleted(ctx context.Context, at actors.Address) error {
	notice, err := lr.deletedNotice(ctx, at)
	if notice != "" {
		return &Refusal{Code: "CONTENT_DELETED", Text: notice}
	}
	return err
}
