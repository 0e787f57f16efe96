package operator

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxIDAttempts limits the search for an id that this member owns. Even with 64 members, the search
// succeeds about two times in three.
const maxIDAttempts = 64

// newID returns a random id for a job or pipeline that has no idempotency key. In a cluster it
// prefers an id that this member owns, so that commands need not be forwarded.
func (a *API) newID(address func(id string) actors.Address) (id string) {
	cluster, _ := a.deps.Orchestrator.(interface{ Near(to actors.Address) bool })
	for range maxIDAttempts {
		var random [10]byte
		rand.Read(random[:]) // never fails
		id = events.NewEntityID(time.Now(), random)
		if cluster == nil || cluster.Near(address(id)) {
			break
		}
	}
	return id
}

// idFor returns the id for a submission. The same tenant and request id always yield the same id.
func (a *API) idFor(kind, tenant, requestID string, address func(id string) actors.Address) string {
	if requestID == "" {
		return a.newID(address)
	}
	return events.DeriveEntityID([]byte(kind), []byte(tenant), []byte(requestID))
}

// SubmitJobs sends all jobs of a batch to their entities before it waits for the replies, so that
// the log can commit them with few syncs.
func (a *API) SubmitJobs(ctx context.Context, req *operatorv1.SubmitJobsRequest) (*operatorv1.SubmitJobsResponse, error) {
	n := len(req.Jobs)
	if n == 0 || n > MaxBatch {
		return nil, invalidField("jobs", "must have 1 to 256 entries")
	}
	c := callerOf(ctx)
	current, err := a.policies.current(ctx, a.deps.Log)
	if err != nil {
		return nil, err
	}
	admission, admitted, payloads := a.deps.Quotas.Begin(), make([]admittedJob, n), make([][]byte, n)
	for i, job := range req.Jobs {
		if admitted[i] = a.admitJob(ctx, admission, job); admitted[i].err == nil {
			payloads[i] = job.Payload
		}
	}
	if err := packTogether(ctx, a, payloads, func(p []byte) []byte { return p }); err != nil {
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
		admitted[i].release()
		if err != nil {
			setRefusal(&out[i], err)
		}
		if pending.Add(-1) == 0 {
			close(done)
		}
	}
	for i, job := range req.Jobs {
		res.Jobs[i] = &out[i]
		id, cmd, err := a.submission(ctx, c, current, job, admitted[i])
		if err != nil {
			finish(i, err)
			continue
		}
		out[i].Id = id
		a.submit(id, cmd, func(_ any, err error) { finish(i, err) })
	}
	select {
	case <-done:
		return res, nil
	case <-ctx.Done():
		// The outcome is unknown. Repeating the request with the same request ids reveals it.
		return nil, context.Cause(ctx)
	}
}

// submit sends the result of submission to the job.
func (a *API) submit(id string, cmd *eventv1.Command, done func(reply any, err error)) {
	host, ok := a.deps.Orchestrator.(interface {
		TellNew(to actors.Address, cmd *eventv1.Command, done func(reply any, err error))
	})
	if ok && cmd.GetSubmitJob().Spec.RequestId == "" {
		host.TellNew(actors.JobAddress(id), cmd, done)
		return
	}
	a.deps.Orchestrator.Tell(actors.JobAddress(id), cmd, done)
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

// submission validates a job and returns its id and the command that submits it.
func (a *API) submission(ctx context.Context, c *caller, current versionedPolicy, job *operatorv1.NewJob, admitted admittedJob) (string, *eventv1.Command, error) {
	if admitted.err != nil {
		return "", nil, admitted.err
	}
	cmd, err := a.prepareJob(ctx, c, current, job)
	if err != nil {
		return "", nil, err
	}
	return admitted.id, &eventv1.Command{Kind: cmd}, nil
}

// prepareJob validates a job, stores its payload and resolves its policy.
func (a *API) prepareJob(ctx context.Context, c *caller, current versionedPolicy, job *operatorv1.NewJob) (*eventv1.Command_SubmitJob, error) {
	spec := job.GetSpec()
	if spec == nil {
		return nil, invalidField("spec", "is required")
	}
	tenant, err := c.resolveTenant(spec.Tenant)
	if err != nil {
		return nil, err
	}
	spec.Tenant = tenant
	if err := a.resolveJobPool(ctx, spec); err != nil {
		return nil, err
	}
	if err := a.repeatJobFuel(ctx, spec); err != nil {
		return nil, err
	}
	if err := a.completeSpec(ctx, c, spec, current.policy); err != nil {
		return nil, err
	}
	policy, err := current.resolve(spec.Kind, job.Overrides)
	if err != nil {
		return nil, err
	}
	if err := a.prepareInput(ctx, spec, job.Payload, current.policy.GetMaxInputBytes()); err != nil {
		return nil, err
	}
	return &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: spec, Policy: policy}}, nil
}

// prepareInput stores the payload, or checks that the referenced input exists. It also checks the
// shared data and the verification key.
func (a *API) prepareInput(ctx context.Context, spec *eventv1.JobSpec, payload []byte, limit uint64) error {
	if len(payload) > 0 {
		if spec.Input != nil {
			return invalidField("payload", "set either payload or input, not both")
		}
		if uint64(len(payload)) > limit {
			return invalidField("payload", "exceeds the deployment's max_input_bytes")
		}
		ref, err := a.storeBlob(ctx, payload)
		spec.Input = ref
		if err != nil {
			return err
		}
		// The next job of the batch may refer to the payload before this job is in the log.
		if callerOf(ctx).role == Client {
			a.owners.Remember(spec.Tenant, [32]byte(ref.Sha256))
		}
		if a.deps.Expect != nil {
			a.deps.Expect([32]byte(ref.Sha256), payload)
		}
	} else if err := a.checkContent(ctx, spec.Tenant, "input", spec.Input, limit); err != nil {
		return err
	}
	if err := a.checkShared(ctx, spec.Tenant, spec.GetShared()); err != nil {
		return err
	}
	return a.checkVerificationKey(ctx, spec.Tenant, spec.GetProof())
}

// checkShared checks that the tenant's shared data is in the store. checkSpec has already checked its number and size.
func (a *API) checkShared(ctx context.Context, tenant string, shared []*eventv1.BlobRef) error {
	for _, b := range shared {
		if err := a.checkContent(ctx, tenant, "shared", b, job.MaxSharedBytes); err != nil {
			return err
		}
	}
	return nil
}

// GetJob returns a job with its slots.
func (a *API) GetJob(ctx context.Context, req *operatorv1.GetJobRequest) (*operatorv1.GetJobResponse, error) {
	c := callerOf(ctx)
	v, err := a.readJob(ctx, c, req.Id)
	if err != nil {
		return nil, err
	}
	slots, err := a.readSlots(ctx, req.Id, v.firstSlot, v.endSlot)
	if err != nil {
		return nil, err
	}
	for _, s := range slots {
		v.job.Slots = append(v.job.Slots, s.slot)
	}
	v.hideOutputs(c)
	if err := a.addDiagnosis(ctx, c, v.job); err != nil {
		return nil, err
	}
	return &operatorv1.GetJobResponse{Job: v.job}, nil
}

// CancelJob cancels an open job. It fails for a dead letter, which must be requeued or discarded
// instead.
func (a *API) CancelJob(ctx context.Context, req *operatorv1.CancelJobRequest) (*operatorv1.CancelJobResponse, error) {
	c := callerOf(ctx)
	if err := checkReason(req.Reason, false); err != nil {
		return nil, err
	}
	if _, err := a.jobSpec(ctx, c, req.Id); err != nil {
		return nil, err
	}
	_, err := a.deps.Orchestrator.Do(ctx, actors.JobAddress(req.Id), &eventv1.Command{Kind: &eventv1.Command_CancelJob{
		CancelJob: &eventv1.CancelJob{By: c.name, Reason: req.Reason},
	}})
	return &operatorv1.CancelJobResponse{}, err
}

// ExplainJob describes a job's history so far and, for an open job, why it is still waiting.
func (a *API) ExplainJob(ctx context.Context, req *operatorv1.ExplainJobRequest) (*operatorv1.ExplainJobResponse, error) {
	v, err := a.readJob(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return nil, err
	}
	slots, err := a.readSlots(ctx, req.Id, v.firstSlot, v.endSlot)
	if err != nil {
		return nil, err
	}
	lines := v.explain(slots)
	if v.job.State == operatorv1.JobState_JOB_STATE_OPEN {
		more, err := a.deps.Orchestrator.Explain(ctx, req.Id)
		if err != nil {
			return nil, fmt.Errorf("explain: %w", err)
		}
		lines = append(lines, more...)
	}
	return &operatorv1.ExplainJobResponse{Lines: lines}, nil
}

// DownloadResult streams the output of a verified job.
func (a *API) DownloadResult(ctx context.Context, req *operatorv1.DownloadResultRequest, out *connect.ServerStream[operatorv1.DownloadResultResponse]) error {
	v, err := a.readJob(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return err
	}
	if err := a.checkOutputHeld(ctx, v); err != nil {
		return err
	}
	if v.job.State != operatorv1.JobState_JOB_STATE_VERIFIED {
		return fmt.Errorf("%w: it is %s", errUndecided, enumName(v.job.State.String(), "JOB_STATE_"))
	}
	err = a.sendContent(ctx, v.job.Verdict.GetOutput(), func(part []byte) error {
		return out.Send(&operatorv1.DownloadResultResponse{Data: part})
	})
	return a.orDeleted(ctx, actors.JobAddress(req.Id), err)
}
