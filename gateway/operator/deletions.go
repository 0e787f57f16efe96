package operator

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host/deleter"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var errNoDeleter = errors.New("this orchestrator cannot delete content")

// maxScannedDeletions is the number of deletions that one page of a list looks at.
const maxScannedDeletions = 2 * maxPage

var deletionServiceDecl = service{
	name: op.DeletionServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewDeletionServiceHandler(a.deletionService, opts)
	},
	procedures: map[string]procedure{
		op.DeletionServiceDeleteContentProcedure: {roles: access.Submitters},
		op.DeletionServiceGetDeletionProcedure:   {roles: access.Everyone},
		op.DeletionServiceListDeletionsProcedure: {roles: access.Everyone},
	},
	errors: []mapping{
		{err: errNoDeleter, code: connect.CodeUnimplemented, reason: "UNSUPPORTED"},
	},
}

// deletionService requests the deletion of content and shows its progress.
type deletionService struct {
	deleter  *deleter.Deleter // may be nil
	entities *entityReader
}

func newDeletionService(c *components) *deletionService {
	return &deletionService{
		deleter:  c.deps.Deleter,
		entities: c.entities,
	}
}

// DeleteContent records the deletion of a job's, a pipeline's or a tenant's content.
func (svc *deletionService) DeleteContent(
	ctx context.Context, req *operatorv1.DeleteContentRequest,
) (*operatorv1.DeleteContentResponse, error) {
	c, d := callerOf(ctx), svc.deleter
	switch {
	case !c.Is(access.Submitters): // The caller is in this process, and did not get its context from Act.
		return nil, errRole
	case d == nil:
		return nil, errNoDeleter
	}
	if err := checkReason(req.Reason, false); err != nil {
		return nil, err
	}
	r := &eventv1.DeletionRequested{Cancel: req.Cancel, By: c.name, Reason: req.Reason}
	earlier, err := svc.resolveTarget(ctx, c, req, r)
	if err != nil {
		return nil, err
	}
	id := earlier.GetDeletion()
	if id == "" {
		var totals *eventv1.DeletionTotals
		if totals, err = svc.preview(ctx, r, req.DryRun); err != nil {
			return nil, err
		}
		if req.DryRun {
			return &operatorv1.DeleteContentResponse{Deletion: c.withhold(&operatorv1.Deletion{Request: r, Totals: totals})}, nil
		}
		if id, err = d.Request(ctx, r); err != nil {
			return nil, err
		}
	}
	res, err := svc.GetDeletion(ctx, &operatorv1.GetDeletionRequest{Id: id})
	if earlier != nil && errors.Is(err, errNotFound) {
		return &operatorv1.DeleteContentResponse{Deletion: droppedDeletion(r, earlier)}, nil
	}
	return &operatorv1.DeleteContentResponse{Deletion: res.GetDeletion()}, err
}

// droppedDeletion describes the earlier deletion of the work of r, whose events were dropped.
func droppedDeletion(r *eventv1.DeletionRequested, mark *eventv1.ContentDeleted) *operatorv1.Deletion {
	return &operatorv1.Deletion{
		Id:      mark.Deletion,
		State:   operatorv1.DeletionState_DELETION_STATE_FINISHED,
		Request: &eventv1.DeletionRequested{Scope: r.Scope, Tenant: r.Tenant, Work: r.Work, By: mark.By, AtUs: mark.AtUs},
	}
}

// resolveTarget fills in the scope, the tenant and the work of r. It returns the work's earlier deletion, if it has
// one.
func (svc *deletionService) resolveTarget(
	ctx context.Context, c *caller, req *operatorv1.DeleteContentRequest, r *eventv1.DeletionRequested,
) (*eventv1.ContentDeleted, error) {
	switch t := req.Target.(type) {
	case *operatorv1.DeleteContentRequest_Job:
		v, err := svc.entities.readJob(ctx, c, t.Job)
		switch {
		case err != nil:
			return nil, err
		case v.job.Deleted != nil:
		case v.job.Spec.Segment != nil && v.job.Spec.Pipeline != "":
			return nil, invalidField("job", "is a segment in pipeline "+v.job.Spec.Pipeline+": delete that pipeline")
		case v.job.Spec.Pipeline != "":
			return nil, invalidField("job",
				"is a chunk of pipeline "+v.job.Spec.Pipeline+", which holds the same content: delete that pipeline")
		case v.job.Spec.Segment != nil:
			return nil, invalidField("job", "is a segment of job "+v.job.Spec.Segment.Job+": delete that job")
		case v.job.Spec.Tenant == "":
			return nil, invalidField("job", "is a ringer or a check: delete the job or the pipeline whose input it has")
		case v.job.State == operatorv1.JobState_JOB_STATE_OPEN && !req.Cancel:
			return nil, stillOpen(1)
		}
		r.Scope = eventv1.DeletionScope_DELETION_SCOPE_JOB
		r.Tenant = v.job.Spec.Tenant
		r.Work = t.Job
		return v.job.Deleted, nil
	case *operatorv1.DeleteContentRequest_Pipeline:
		v, err := svc.entities.readPipeline(ctx, c, t.Pipeline)
		if err != nil {
			return nil, err
		}
		if v.p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING && !req.Cancel {
			return nil, stillOpen(1)
		}
		r.Scope = eventv1.DeletionScope_DELETION_SCOPE_PIPELINE
		r.Tenant = v.p.Tenant
		r.Work = t.Pipeline
		return v.p.Deleted, nil
	case *operatorv1.DeleteContentRequest_Tenant:
		if t.Tenant != "" {
			var err error
			r.Scope = eventv1.DeletionScope_DELETION_SCOPE_TENANT
			r.Tenant, err = c.resolveTenant(t.Tenant)
			if err != nil {
				return nil, err
			}
			return nil, svc.checkTenantKnown(ctx, r.Tenant)
		}
	}
	return nil, invalidField("target", "set one of job, pipeline and tenant")
}

// checkTenantKnown keeps the deletion of a mistyped tenant from reporting success.
func (svc *deletionService) checkTenantKnown(ctx context.Context, name string) error {
	known, err := svc.deleter.Holdings().Knows(ctx, name)
	if err == nil && !known {
		return fmt.Errorf("%w: the tenant %s has no work or uploads in the log; \"shardy tenant list\" shows the names",
			errNotFound, name)
	}
	return err
}

// preview refuses the deletion of a tenant with open work. For a dry run it returns the totals.
func (svc *deletionService) preview(
	ctx context.Context, r *eventv1.DeletionRequested, dry bool,
) (*eventv1.DeletionTotals, error) {
	if !dry && (r.Work != "" || r.Cancel) {
		return nil, nil
	}
	open, err := svc.deleter.Holdings().Open(ctx, r)
	if open > 0 {
		return nil, stillOpen(open)
	}
	if !dry || err != nil {
		return nil, err
	}
	return svc.deleter.Holdings().Totals(ctx, r)
}

func stillOpen(n uint64) error {
	err := actors.ErrOpen
	if n > 1 {
		err = fmt.Errorf("%w (%d jobs and pipelines)", err, n)
	}
	return fmt.Errorf("%w: wait for its end, or have the deletion cancel it (--cancel)", err)
}

// GetDeletion returns the progress of a deletion.
func (svc *deletionService) GetDeletion(
	ctx context.Context, req *operatorv1.GetDeletionRequest,
) (*operatorv1.GetDeletionResponse, error) {
	if svc.deleter == nil {
		return nil, errNoDeleter
	}
	if err := events.CheckEntityID(req.Id); err != nil {
		return nil, err
	}
	c := callerOf(ctx)
	s, err := svc.deleter.Get(ctx, req.Id)
	if err != nil {
		return nil, err
	}
	if s.Phase == deletion.Absent || !c.SeesTenant(s.Request.Tenant) {
		return nil, missingStream(actors.DeletionType + "-" + req.Id)
	}
	return &operatorv1.GetDeletionResponse{Deletion: c.withhold(deletionOf(&s))}, nil
}

// ListDeletions lists the deletions of the caller's tenants, newest first.
func (svc *deletionService) ListDeletions(
	ctx context.Context, req *operatorv1.ListDeletionsRequest,
) (*operatorv1.ListDeletionsResponse, error) {
	c, d := callerOf(ctx), svc.deleter
	if d == nil {
		return nil, errNoDeleter
	}
	tenants, err := c.tenantFilter(req.Tenant)
	if err != nil {
		return nil, err
	}
	cursor, page, err := openPage(req.PageSize, req.PageToken, "deletions", tenants)
	if err != nil {
		return nil, err
	}
	number, err := d.Last(ctx)
	if err != nil {
		return nil, err
	}
	if page.After != "" {
		from, err := strconv.ParseUint(page.After, 10, 64)
		if err != nil || from > number {
			return nil, readmodel.ErrPage
		}
		number = from
	}
	res := new(operatorv1.ListDeletionsResponse)
	for scanned := 0; ; number, scanned = number-1, scanned+1 {
		number, err = d.SkipCleanups(ctx, number)
		if err != nil {
			return nil, err
		}
		if number == 0 || len(res.Deletions) >= page.Limit || scanned >= maxScannedDeletions {
			break
		}
		s, err := d.Get(ctx, deletion.Address(number).ID)
		if err != nil {
			return nil, err
		}
		if s.Phase == deletion.Absent { // It was dropped, and so were all earlier ones.
			return res, nil
		}
		if s.Request.GetRetries() != 0 { // The postponed deletion shows its outcome.
			continue
		}
		if tenants == nil || slices.Contains(tenants, s.Request.GetTenant()) {
			res.Deletions = append(res.Deletions, c.withhold(deletionOf(&s)))
		}
	}
	if number > 0 {
		res.NextPageToken = cursor.token(strconv.FormatUint(number, 10))
	}
	return res, nil
}

// ListDeletionsForDashboard is ListDeletions with the rights of a client that has these tenants or,
// for nil, of a viewer. It is for a caller in this process that has authenticated its user.
func (svc *deletionService) ListDeletionsForDashboard(
	ctx context.Context, tenants []string, req *operatorv1.ListDeletionsRequest,
) (*operatorv1.ListDeletionsResponse, error) {
	c := &caller{Principal: access.Reader(tenants)}
	return svc.ListDeletions(withCaller(ctx, c), req)
}

func deletionOf(s *deletion.State) *operatorv1.Deletion {
	d := &operatorv1.Deletion{
		Id: s.ID, State: operatorv1.DeletionState_DELETION_STATE_RUNNING, Request: s.Request, Node: s.Node,
		Totals: s.Outcome.GetTotals(), FinishedUs: s.Outcome.GetAtUs(),
	}
	switch {
	case s.Outcome.GetIncomplete():
		d.Postponed = true
		d.Totals = nil
		d.FinishedUs = 0
	case s.Phase == deletion.Queued:
		d.State = operatorv1.DeletionState_DELETION_STATE_QUEUED
	case s.Phase == deletion.Finished:
		d.State = operatorv1.DeletionState_DELETION_STATE_FINISHED
	}
	return d
}

// withhold removes the totals from which a client could learn that another tenant has the same content.
func (c *caller) withhold(d *operatorv1.Deletion) *operatorv1.Deletion {
	if c.Is(access.Client) && d.Totals != nil {
		t := proto.CloneOf(d.Totals)
		t.ErasedBlobs = 0
		t.ErasedBytes = 0
		t.KeptBlobs = 0
		t.KeptBytes = 0
		d.Totals = t
		d.Withheld = true
	}
	return d
}
