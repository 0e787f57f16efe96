package operator

import (
	"bytes"
	"context"
	"fmt"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/secrecy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var deadLetterServiceDecl = service{
	name: op.DeadLetterServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewDeadLetterServiceHandler(a.deadLetterService, opts)
	},
	procedures: map[string]procedure{
		op.DeadLetterServiceListDeadLettersProcedure:    {roles: access.Everyone},
		op.DeadLetterServiceDescribeDeadLetterProcedure: {roles: access.Everyone},
		op.DeadLetterServiceDownloadPayloadProcedure: {
			roles:     access.Submitters,
			heartbeat: constantHeartbeat(&operatorv1.DownloadPayloadResponse{}),
		},
		op.DeadLetterServiceRequeueDeadLettersProcedure: {roles: access.Submitters},
		op.DeadLetterServiceDiscardDeadLettersProcedure: {roles: access.Submitters},
		op.DeadLetterServiceEditDeadLetterProcedure:     {roles: access.Submitters},
	},
	limits: fieldLimits{
		"shardy.operator.v1.DeadLetterIds.ids":        MaxLetters,
		"shardy.operator.v1.DeadLetterFilter.reasons": maxReasons,
		"shardy.operator.v1.LabelList.labels":         maxParts,
	},
	errors: []mapping{
		{err: errStageOver, code: connect.CodeFailedPrecondition, reason: "PIPELINE_STAGE_OVER"},
		{err: errChunk, code: connect.CodeFailedPrecondition, reason: "PIPELINE_CHUNK_TAKEN"},
		{err: errRinger, code: connect.CodeFailedPrecondition, reason: "RINGER"},
		{err: errNoOutput, code: connect.CodeFailedPrecondition, reason: "NO_OUTPUT"},
	},
}

// deadLetterService shows, requeues, edits and discards dead letters.
type deadLetterService struct {
	orchestrator Orchestrator
	catalogue    Catalogue
	quotas       *tenants.Quotas // may be nil
	counts       Counts          // may be nil
	hub          *hub
	policies     *policyCache
	entities     *entityReader
	content      *contentStore
	modules      *moduleRegistry
	poolResolver *poolResolver
	submitter    *jobSubmitter
}

func newDeadLetterService(c *components) *deadLetterService {
	return &deadLetterService{
		orchestrator: c.deps.Orchestrator,
		catalogue:    c.deps.Catalogue,
		quotas:       c.deps.Quotas,
		counts:       c.deps.Counts,
		hub:          c.hub,
		policies:     c.policies,
		entities:     c.entities,
		content:      c.content,
		modules:      c.modules,
		poolResolver: c.poolResolver,
		submitter:    c.submitter,
	}
}

// applyToRounds updates the summary of a job's rounds with one fact.
func applyToRounds(rounds []*operatorv1.DeadLetterRound, f events.Fact, atUs int64) []*operatorv1.DeadLetterRound {
	if len(rounds) == 0 {
		if f, ok := f.(*eventv1.JobSubmitted); ok {
			return append(rounds, &operatorv1.DeadLetterRound{
				Round: 1, OpenedUs: atUs, FirstSlot: f.FirstSlot, Slots: f.Slots, Waves: 1,
			})
		}
		return rounds
	}
	last := rounds[len(rounds)-1]
	switch f := f.(type) {
	case *eventv1.WaveOpened:
		last.Slots += f.Slots
		last.Waves = f.Wave
	case *eventv1.SpareOpened:
		last.Slots++
	case *eventv1.JobDeadLettered:
		last.End = f
	case *eventv1.JobRequeued:
		rounds = append(rounds, &operatorv1.DeadLetterRound{
			Round: f.Round, OpenedUs: atUs, By: f.By, Reason: f.Reason, FirstSlot: f.FirstSlot, Slots: f.Slots, Waves: 1,
		})
	}
	return rounds
}

// deadLetter returns the job as a row of the dead letter list.
func (v *jobView) deadLetter() *operatorv1.DeadLetter {
	j := v.job
	return &operatorv1.DeadLetter{
		Id: j.Id, Reason: j.DeadLetter.GetReason(), Detail: j.DeadLetter.GetDetail(), Tenant: j.Spec.Tenant,
		Pipeline: j.Spec.Pipeline, AtUs: v.deadAtUs, Round: j.Round, Kind: j.Spec.Kind, Module: j.Spec.Module,
		Stage: j.Spec.Stage, Chunk: j.Spec.Chunk,
	}
}

func (v *jobView) isDeadLetter() bool {
	return v.job.State == operatorv1.JobState_JOB_STATE_DEAD_LETTERED
}

// isDeadLetterOrDiscarded also accepts discarded dead letters, whose history can still be read.
func (v *jobView) isDeadLetterOrDiscarded() bool {
	return v.isDeadLetter() || v.job.State == operatorv1.JobState_JOB_STATE_DISCARDED
}

// isDeletedDeadLetter accepts a dead letter that its deletion may have discarded. A requeue must name the deletion as
// its obstacle, and a discard succeeds.
func (v *jobView) isDeletedDeadLetter() bool {
	return v.isDeadLetterOrDiscarded() && v.job.Deleted != nil && v.job.ReplacedBy == ""
}

func (v *jobView) notDeadLetterError() error {
	err := fmt.Errorf("%w: job %s is %s, not a dead letter",
		errNotFound, v.job.Id, enumName(v.job.State.String(), "JOB_STATE_"))
	if v.job.ReplacedBy != "" {
		err = fmt.Errorf("%w: it was replaced by job %s", err, v.job.ReplacedBy)
	}
	return err
}

// DescribeDeadLetter returns a current or discarded dead letter with its job and the history of all
// attempts.
func (svc *deadLetterService) DescribeDeadLetter(
	ctx context.Context, req *operatorv1.DescribeDeadLetterRequest,
) (*operatorv1.DescribeDeadLetterResponse, error) {
	c := callerOf(ctx)
	v, err := svc.entities.readJob(ctx, c, req.Id)
	if err != nil {
		return nil, err
	}
	if !v.isDeadLetterOrDiscarded() {
		return nil, v.notDeadLetterError()
	}
	slots, err := svc.entities.readSlots(ctx, req.Id, v.firstSlot, v.endSlot)
	if err != nil {
		return nil, err
	}
	res := &operatorv1.DescribeDeadLetterResponse{
		Job: v.job, DeadLetter: v.deadLetter(), Rounds: v.rounds, Payloads: v.payloads(c),
	}
	for _, s := range slots {
		v.job.Slots = append(v.job.Slots, s.slot)
		res.Attempts = append(res.Attempts, s.attempts...)
	}
	v.hideOutputs(c)
	if err := svc.entities.addDiagnosis(ctx, c, v.job); err != nil {
		return nil, err
	}
	return res, nil
}

// payloads lists the job's input and outputs. An entry includes the blob reference only if the
// caller may read the blob.
func (v *jobView) payloads(c *caller) []*operatorv1.DeadLetterPayload {
	show := func(p *operatorv1.DeadLetterPayload, ref *eventv1.BlobRef, readable bool) *operatorv1.DeadLetterPayload {
		p.Readable = readable && v.job.Deleted == nil
		if p.Readable {
			p.Ref = ref
		}
		return p
	}
	list := []*operatorv1.DeadLetterPayload{
		show(&operatorv1.DeadLetterPayload{Input: true}, v.job.Spec.Input, c.SeesContent()),
	}
	for _, r := range v.job.Replicas {
		if r.Output != nil {
			list = append(list, show(&operatorv1.DeadLetterPayload{Slot: r.Slot}, r.Output, v.canReadOutputs(c)))
		}
	}
	return list
}

// canReadOutputs reports whether the caller may read the outputs of the job's slots. Admins always
// may. Operators and clients may once the job can no longer be computed again.
func (v *jobView) canReadOutputs(c *caller) bool {
	return c.SeesResults(secrecy.Ends(v.job.State))
}

// DownloadPayload streams the input, the module or a shared blob of a dead letter, or the output of one of its slots.
func (svc *deadLetterService) DownloadPayload(
	ctx context.Context, req *operatorv1.DownloadPayloadRequest,
	out *connect.ServerStream[operatorv1.DownloadPayloadResponse],
) error {
	return svc.ReadPayload(ctx, req, func(part []byte) error {
		return out.Send(&operatorv1.DownloadPayloadResponse{Data: part})
	})
}

// ReadPayload is DownloadPayload for callers in this process. It passes the content to send in
// parts of at most 256 KiB. Empty content is sent as one empty part.
func (svc *deadLetterService) ReadPayload(
	ctx context.Context, req *operatorv1.DownloadPayloadRequest, send func(part []byte) error,
) error {
	c := callerOf(ctx)
	v, err := svc.entities.readJob(ctx, c, req.Id)
	if err != nil {
		return err
	}
	if !v.isDeadLetterOrDiscarded() {
		return v.notDeadLetterError()
	}
	ref, err := v.payload(c, req.Slot)
	if err == nil && req.Slot == nil && len(req.Sha256) > 0 {
		ref, err = svc.dependency(ctx, v, req.Sha256)
	}
	if err != nil {
		return err
	}
	return svc.entities.orDeleted(ctx, actors.JobAddress(req.Id), svc.content.sendContent(ctx, ref, send))
}

// dependency returns the job's module or the blob of its shared data that has a hash. As in an audit bundle, a caller
// who may read the input may read these too.
func (svc *deadLetterService) dependency(ctx context.Context, v *jobView, hash []byte) (*eventv1.BlobRef, error) {
	for _, ref := range v.job.Spec.Shared {
		if bytes.Equal(ref.Sha256, hash) {
			return ref, nil
		}
	}
	if len(hash) != 32 || !bytes.Equal(v.job.Spec.Module, hash) {
		return nil, fmt.Errorf("%w: job %s has no module or shared data with the hash %.32x", errNotFound, v.job.Id, hash)
	}
	module, size, err := svc.content.blobs.Open(ctx, [32]byte(hash)) // A spec lacks the size of its module.
	if err != nil {
		return nil, openError(hash, err)
	}
	return &eventv1.BlobRef{Sha256: hash, Size: uint64(size)}, module.Close()
}

func (v *jobView) payload(c *caller, slot *uint32) (*eventv1.BlobRef, error) {
	if err := actors.Deleted(v.job.Deleted); err != nil {
		return nil, err
	}
	if slot == nil {
		if !c.SeesContent() {
			return nil, errRole
		}
		return v.job.Spec.Input, nil
	}
	for _, r := range v.job.Replicas {
		switch {
		case r.Slot != *slot:
		case r.Output == nil:
			return nil, fmt.Errorf("slot %d: %w: it ended with %s",
				*slot, errNoOutput, enumName(r.Status.String(), "RESULT_STATUS_"))
		case !v.canReadOutputs(c):
			return nil, fmt.Errorf("slot %d: %w", *slot, errHidden)
		default:
			return r.Output, nil
		}
	}
	return nil, fmt.Errorf("%w: slot %d of job %s returned nothing", errNotFound, *slot, v.job.Id)
}
