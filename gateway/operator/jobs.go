package operator

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var jobServiceDecl = service{
	name: op.JobServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewJobServiceHandler(a.jobService, opts)
	},
	procedures: map[string]procedure{
		op.JobServiceSubmitJobsProcedure: {roles: access.Submitters},
		op.JobServiceGetJobProcedure:     {roles: access.Everyone},
		op.JobServiceListJobsProcedure:   {roles: access.Everyone},
		op.JobServiceWatchJobsProcedure:  {roles: access.Everyone, heartbeat: jobsHeartbeat},
		op.JobServiceCancelJobProcedure:  {roles: access.Submitters},
		op.JobServiceExplainJobProcedure: {roles: access.Everyone},
		op.JobServiceDownloadResultProcedure: {
			roles:     access.Submitters,
			heartbeat: constantHeartbeat(&operatorv1.DownloadResultResponse{}),
		},
	},
	limits: fieldLimits{
		"shardy.operator.v1.SubmitJobsRequest.jobs": MaxBatch,
		"shardy.operator.v1.WatchJobsRequest.ids":   MaxWatched,
		"shardy.operator.v1.ListJobsRequest.states": maxStates,
		"shardy.event.v1.OutputSpec.shape":          maxParts,
		"shardy.event.v1.JobSpec.labels":            maxParts,
		"shardy.event.v1.JobSpec.barred":            maxParts,
		"shardy.event.v1.JobSpec.shared":            job.MaxShared,
		"shardy.event.v1.JobSpec.smaller_modules":   maxParts,
		"shardy.event.v1.SegmentOf.workers":         maxParts,
	},
	errors: []mapping{
		{err: errSlow, code: connect.CodeResourceExhausted, reason: "SLOW_WATCHER"},
		{err: errUndecided, code: connect.CodeFailedPrecondition, reason: "UNDECIDED"},
		{err: errSegment, code: connect.CodeFailedPrecondition, reason: "SEGMENT"},
		{err: errKey, code: connect.CodeInvalidArgument, reason: "VERIFICATION_KEY"},
		{err: job.ErrNotFound, code: connect.CodeNotFound, reason: "NOT_FOUND"},
		{err: job.ErrInvalid, code: connect.CodeInvalidArgument, reason: "JOB_INVALID"},
		{err: job.ErrRequestConflict, code: connect.CodeAlreadyExists, reason: "REQUEST_CONFLICT"},
		{err: job.ErrDecided, code: connect.CodeFailedPrecondition, reason: "JOB_DECIDED"},
		{err: job.ErrDeadLettered, code: connect.CodeFailedPrecondition, reason: "JOB_DEAD_LETTERED"},
		{err: job.ErrNotDeadLettered, code: connect.CodeFailedPrecondition, reason: "JOB_NOT_DEAD_LETTERED"},
		{err: job.ErrAnotherRound, code: connect.CodeFailedPrecondition, reason: "JOB_ANOTHER_ROUND"},
		{err: job.ErrTooManyRounds, code: connect.CodeFailedPrecondition, reason: "JOB_TOO_MANY_ROUNDS"},
	},
}

// jobService submits, shows, watches and cancels single jobs.
type jobService struct {
	orchestrator Orchestrator
	log          Log
	catalogue    Catalogue
	quotas       *tenants.Quotas // may be nil
	counts       Counts          // may be nil
	jobTenants   *tenantCache
	hub          *hub
	policies     *policyCache
	entities     *entityReader
	content      *contentStore
	submitter    *jobSubmitter
	describer    *pipelineDescriber
}

func newJobService(c *components) *jobService {
	return &jobService{
		orchestrator: c.deps.Orchestrator,
		log:          c.deps.Log,
		catalogue:    c.deps.Catalogue,
		quotas:       c.deps.Quotas,
		counts:       c.deps.Counts,
		jobTenants:   c.jobTenants,
		hub:          c.hub,
		policies:     c.policies,
		entities:     c.entities,
		content:      c.content,
		submitter:    c.submitter,
		describer:    c.describer,
	}
}

// SubmitJobs sends all jobs of a batch to their entities before it waits for the replies, so that
// the log can commit them with few syncs.
func (svc *jobService) SubmitJobs(
	ctx context.Context, req *operatorv1.SubmitJobsRequest,
) (*operatorv1.SubmitJobsResponse, error) {
	n := len(req.Jobs)
	if n == 0 || n > MaxBatch {
		return nil, invalidField("jobs", "must have 1 to 256 entries")
	}
	c := callerOf(ctx)
	current, err := svc.policies.current(ctx)
	if err != nil {
		return nil, err
	}
	admission := svc.quotas.Begin()
	admitted := make([]admittedJob, n)
	payloads := make([][]byte, n)
	for i, job := range req.Jobs {
		admitted[i] = svc.submitter.admitJob(ctx, admission, job)
		if admitted[i].err == nil {
			payloads[i] = job.Payload
		}
		if svc.content.packs(payloads[i]) {
			admitted[i].stored = appendData(nil, job.Payload)
		}
	}
	if err := packTogether(ctx, svc.content, payloads, func(p []byte) []byte { return p }); err != nil {
		for _, j := range admitted {
			j.release()
		}
		return nil, err
	}
	out := make([]operatorv1.SubmittedJob, n)
	res := &operatorv1.SubmitJobsResponse{Jobs: make([]*operatorv1.SubmittedJob, n)}
	var pending atomic.Int64
	pending.Store(int64(n))
	done := make(chan struct{})
	finish := func(i int, err error) { // finish is also called on the actor host's goroutines, so it must not block.
		if err != nil {
			setRefusal(&out[i], err)
		}
		if pending.Add(-1) == 0 {
			close(done)
		}
	}
	for i, job := range req.Jobs {
		res.Jobs[i] = &out[i]
		conclude := svc.submitter.conclude(ctx, &admitted[i], func(_ any, err error) { finish(i, err) })
		id, cmd, err := svc.submitter.submission(ctx, c, current, job, &admitted[i])
		if err != nil {
			conclude(nil, err)
			continue
		}
		out[i].Id = id
		svc.submitter.submit(id, cmd, conclude)
	}
	select {
	case <-done:
		return res, nil
	case <-ctx.Done():
		// The outcome is unknown. Repeating the request with the same request ids reveals it.
		return nil, context.Cause(ctx)
	}
}

// setRefusal records an error as the result for one job of a batch.
func setRefusal(to *operatorv1.SubmittedJob, err error) {
	_, to.Reason = classify(err)
	err = toConnect(err)
	to.Id, to.Code = "", uint32(connect.CodeOf(err))
	to.Detail = err.Error()
	if e, ok := err.(*connect.Error); ok {
		to.Detail = e.Message()
	}
}

// GetJob returns a job with its slots.
func (svc *jobService) GetJob(ctx context.Context, req *operatorv1.GetJobRequest) (*operatorv1.GetJobResponse, error) {
	c := callerOf(ctx)
	v, err := svc.entities.readJob(ctx, c, req.Id)
	if err != nil {
		return nil, err
	}
	slots, err := svc.entities.readSlots(ctx, req.Id, v.firstSlot, v.endSlot)
	if err != nil {
		return nil, err
	}
	for _, s := range slots {
		v.job.Slots = append(v.job.Slots, s.slot)
	}
	v.hideOutputs(c)
	if p := v.job.Progress; p != nil && v.job.State == operatorv1.JobState_JOB_STATE_OPEN {
		longchunk.AddReports(p, svc.describer.progress.jobReports(ctx, req.Id, p))
	}
	if err := svc.entities.addDiagnosis(ctx, c, v.job); err != nil {
		return nil, err
	}
	return &operatorv1.GetJobResponse{Job: v.job}, nil
}

// CancelJob cancels an open job. It fails for a dead letter, which must be requeued or discarded
// instead.
func (svc *jobService) CancelJob(
	ctx context.Context, req *operatorv1.CancelJobRequest,
) (*operatorv1.CancelJobResponse, error) {
	c := callerOf(ctx)
	if err := checkReason(req.Reason, false); err != nil {
		return nil, err
	}
	spec, err := svc.entities.jobSpec(ctx, c, req.Id)
	if err != nil {
		return nil, err
	}
	if err := refuseSegment(spec, "cancel"); err != nil {
		return nil, err
	}
	_, err = svc.orchestrator.Do(ctx, actors.JobAddress(req.Id), &eventv1.Command{Kind: &eventv1.Command_CancelJob{
		CancelJob: &eventv1.CancelJob{By: c.name, Reason: req.Reason},
	}})
	return &operatorv1.CancelJobResponse{}, err
}

// ExplainJob describes a job's history so far and, for an open job, why it is still waiting.
func (svc *jobService) ExplainJob(
	ctx context.Context, req *operatorv1.ExplainJobRequest,
) (*operatorv1.ExplainJobResponse, error) {
	v, err := svc.entities.readJob(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return nil, err
	}
	slots, err := svc.entities.readSlots(ctx, req.Id, v.firstSlot, v.endSlot)
	if err != nil {
		return nil, err
	}
	lines := v.explain(slots)
	warning, err := svc.describer.verdictWarning(ctx, v)
	if err != nil {
		return nil, err
	}
	if warning != "" {
		lines = append(lines, warning)
	}
	if v.job.State == operatorv1.JobState_JOB_STATE_OPEN {
		more, err := svc.explainWait(ctx, v)
		if err != nil {
			return nil, fmt.Errorf("explain: %w", err)
		}
		lines = append(lines, more...)
	}
	return &operatorv1.ExplainJobResponse{Lines: lines}, nil
}

// DownloadResult streams the output of a verified job.
func (svc *jobService) DownloadResult(
	ctx context.Context, req *operatorv1.DownloadResultRequest,
	out *connect.ServerStream[operatorv1.DownloadResultResponse],
) error {
	v, err := svc.entities.readJob(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return err
	}
	if err := refuseSegment(v.job.Spec, "download the result of"); err != nil {
		return err
	}
	if err := svc.entities.checkOutputHeld(ctx, v); err != nil {
		return err
	}
	if v.job.State != operatorv1.JobState_JOB_STATE_VERIFIED {
		return fmt.Errorf("%w: it is %s", errUndecided, enumName(v.job.State.String(), "JOB_STATE_"))
	}
	warning, err := svc.describer.verdictWarning(ctx, v)
	if warning != "" {
		err = out.Send(&operatorv1.DownloadResultResponse{Warning: warning})
	}
	if err != nil {
		return err
	}
	output := v.job.Verdict.GetOutput()
	if req.Offset > output.GetSize() {
		return invalidField("offset", fmt.Sprintf("must be at most the output's size of %d bytes, got %d", output.GetSize(), req.Offset))
	}
	res := &operatorv1.DownloadResultResponse{At: req.Offset, Sha256: output.GetSha256()}
	err = svc.content.sendContentFrom(ctx, output, req.Offset, func(part []byte) error {
		res.Data = part
		err := out.Send(res)
		res = new(operatorv1.DownloadResultResponse)
		return err
	})
	return svc.entities.orDeleted(ctx, actors.JobAddress(req.Id), err)
}

// ListJobs lists jobs.
func (svc *jobService) ListJobs(
	ctx context.Context, req *operatorv1.ListJobsRequest,
) (*operatorv1.ListJobsResponse, error) {
	q, err := callerOf(ctx).jobQuery(req)
	if err != nil {
		return nil, err
	}
	cursor, page, err := openPage(req.PageSize, req.PageToken, "jobs", q.States, req.Kind, q.Tenants, q.Pipeline,
		q.Module, q.Worker, req.FromUs, req.UntilUs)
	if err != nil {
		return nil, err
	}
	q.Page = page
	rows, next, err := svc.catalogue.Jobs(ctx, q)
	if err != nil {
		return nil, err
	}
	res := &operatorv1.ListJobsResponse{Jobs: rows, NextPageToken: cursor.token(next)}
	if req.Counts && svc.counts != nil {
		res.Counts, err = svc.counts.CountJobs(ctx, q)
	}
	return res, err
}
