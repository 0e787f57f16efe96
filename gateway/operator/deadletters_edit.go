package operator

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// discardTimeout limits the second step of an edit, which discards the dead letter and continues
// even if the client disconnects.
const discardTimeout = 10 * time.Second

// editedJob is a dead letter together with the job that is to replace it.
type editedJob struct {
	old    *jobView
	id     string
	spec   *eventv1.JobSpec
	policy *eventv1.JobPolicy
}

// EditDeadLetter submits an edited copy of a dead letter as a new job, and then discards the dead
// letter.
//
// The new job's id is derived from the dead letter, its round and the edit, so repeating an
// interrupted or completed edit yields the same job. If another caller requeues or discards the
// dead letter between the two steps, that action stands and the new job is cancelled. For a
// pipeline's chunk, the pipeline decides which of the two jobs continues.
func (svc *deadLetterService) EditDeadLetter(
	ctx context.Context, req *operatorv1.EditDeadLetterRequest,
) (*operatorv1.EditDeadLetterResponse, error) {
	c := callerOf(ctx)
	if err := checkReason(req.Reason, !req.DryRun); err != nil {
		return nil, err
	}
	v, err := svc.entities.readJob(ctx, c, req.Id)
	if err != nil {
		return nil, err
	}
	if err := refuseSegment(v.job.Spec, "edit"); err != nil {
		return nil, err
	}
	if !v.isDeadLetterOrDiscarded() {
		return nil, v.notDeadLetterError()
	}
	if err := actors.Deleted(v.job.Deleted); err != nil {
		return nil, err
	}
	e, err := svc.prepareEdit(ctx, c, v, req.Edit)
	if err != nil {
		return nil, err
	}
	res := &operatorv1.EditDeadLetterResponse{
		Id: e.id, Spec: e.spec, Policy: e.policy, Changes: e.changes(),
	}
	if !v.isDeadLetter() {
		if v.job.ReplacedBy == e.id {
			return res, nil // The edit was already applied.
		}
		return nil, v.notDeadLetterError()
	}
	pipelines := pipelineCache{entities: svc.entities, hub: svc.hub}
	if err := pipelines.checkChunkOpen(ctx, v, e.id); err != nil {
		return nil, err
	}
	release, err := svc.admitEdit(ctx, e)
	defer release()
	if err != nil {
		return nil, err
	}
	if req.DryRun {
		return res, nil
	}
	ctx, stored := trackPayloads(ctx)
	if payload := req.Edit.GetPayload(); len(payload) > 0 {
		e.spec.Input = nil // prepareInput sets the same reference again. The size has been checked.
		err = svc.submitter.prepareInput(ctx, e.spec, payload, uint64(len(payload)))
	}
	if err == nil {
		err = svc.replace(ctx, e, c.name, req.Reason)
	}
	if err != nil {
		return nil, svc.submitter.uploads.claimIfRefused(ctx, upload{owner: e.spec.Tenant}, stored.refs(), err)
	}
	pipelines.awaitResumptions(ctx)
	return res, nil
}

// prepareEdit builds the replacement job and validates it like a new submission. It stores nothing.
func (svc *deadLetterService) prepareEdit(
	ctx context.Context, c *caller, v *jobView, edit *operatorv1.DeadLetterEdit,
) (*editedJob, error) {
	if v.job.Spec.Kind == eventv1.JobKind_JOB_KIND_LITE_TEST {
		return nil, errRinger
	}
	current, err := svc.policies.current(ctx)
	if err != nil {
		return nil, err
	}
	e := &editedJob{old: v, spec: applyEdit(v.job.Spec, edit), policy: v.job.Policy}
	checked := standalone(e.spec)
	if old := v.job.Spec; old.MaxStateBytes > 0 && old.SegmentFuel == 0 && checked.FuelLimit <= old.FuelLimit {
		// The input was too large for segments, and the job has kept the limit that was accepted for them.
		checked.FuelLimit = min(checked.FuelLimit, current.policy.GetMaxFuel())
	}
	if err := c.checkSpec(checked, current.policy); err != nil {
		return nil, err
	}
	if err := svc.modules.checkForNewWork(ctx, e.spec.Tenant, e.spec.Module); err != nil {
		return nil, err
	}
	if err := svc.prepareEditedInput(ctx, e.spec, edit, inputLimit(e.spec, current.policy)); err != nil {
		return nil, err
	}
	if edit.GetOverrides() != nil {
		e.policy, err = current.resolveEdit(v.job.Spec, edit.Overrides)
		if err != nil {
			return nil, err
		}
	}
	if e.spec.SegmentFuel > 0 && (!svc.modules.find(e.spec.Module).GetResumable() || e.policy.MaxWrongPerMillion > 0) {
		e.spec.SegmentFuel = 0 // The response lists this among the changes.
		e.spec.MaxStateBytes = 0
		if err := checkSpecLimits(e.spec, current.policy); err != nil {
			return nil, err
		}
	}
	if proto.Equal(e.spec, applyEdit(v.job.Spec, nil)) && edit.GetOverrides() == nil {
		return nil, invalidField("edit", "changes nothing: requeue the dead letter instead")
	}
	if err := svc.poolResolver.resolveEditPool(ctx, e.spec); err != nil {
		return nil, err
	}
	e.spec.Replaces = v.job.Id
	e.spec.ReplacedRound = v.job.Round
	e.spec.RequestId = "" // The request id identifies the old job.
	e.id, err = editID(v, e.spec, edit.GetOverrides())
	return e, err
}

// standalone returns a copy of a spec without the fields that its pipeline has set.
func standalone(spec *eventv1.JobSpec) *eventv1.JobSpec {
	spec = proto.CloneOf(spec)
	spec.Pipeline = ""
	spec.Stage = 0
	spec.Chunk = 0
	spec.Resumption = 0
	spec.Sampling = 0
	spec.Recomputation = 0
	spec.Continues = ""
	spec.SmallerModules = nil
	spec.Barred = nil
	return spec
}

// resolveEdit returns the policy for the job that replaces a dead letter. A chunk of a pipeline with a bound may keep
// its single replica, but an edit cannot change the bound.
func (s versionedPolicy) resolveEdit(
	old *eventv1.JobSpec, overrides *operatorv1.PolicyOverrides,
) (*eventv1.JobPolicy, error) {
	if old.Sampling == eventv1.Sampling_SAMPLING_BOUNDED && overrides.MaxWrongPerMillion == 0 {
		return s.resolveStage(old.Kind, overrides, true)
	}
	return s.resolve(old.Kind, overrides)
}

// applyEdit returns a copy of the spec with the fields that are set in the edit replaced.
func applyEdit(old *eventv1.JobSpec, edit *operatorv1.DeadLetterEdit) *eventv1.JobSpec {
	spec := proto.CloneOf(old)
	// These are set if the old job was itself created by an edit.
	spec.Replaces = ""
	spec.ReplacedRound = 0
	if edit == nil {
		return spec
	}
	if edit.Module != nil && !bytes.Equal(edit.Module, spec.Module) {
		spec.Module = edit.Module
		spec.SmallerModules = nil
	}
	if edit.Input != nil {
		spec.Input = edit.Input
	}
	if edit.FuelLimit != nil {
		spec.FuelLimit = *edit.FuelLimit
	}
	if edit.MinTier != nil {
		spec.MinTier = *edit.MinTier
	}
	if edit.MinMemoryBytes != nil {
		spec.MinMemoryBytes = *edit.MinMemoryBytes
	}
	if edit.Priority != nil {
		spec.Priority = *edit.Priority
	}
	if edit.Labels != nil {
		spec.Labels = edit.Labels.Labels
	}
	if edit.Output != nil {
		spec.Output = edit.Output
	}
	return spec
}

// prepareEditedInput hashes the edit's payload, or checks that the referenced input exists.
func (svc *deadLetterService) prepareEditedInput(
	ctx context.Context, spec *eventv1.JobSpec, edit *operatorv1.DeadLetterEdit, limit uint64,
) error {
	payload := edit.GetPayload()
	if len(payload) > 0 && edit.GetInput() != nil {
		return invalidField("payload", "set either payload or input, not both")
	}
	if len(payload) > 0 {
		if uint64(len(payload)) > limit {
			return invalidField("payload", "exceeds the deployment's max_input_bytes")
		}
		sum := sha256.Sum256(payload)
		spec.Input = &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(payload))}
		return svc.content.checkVerificationKey(ctx, spec.Tenant, spec.GetProof())
	}
	return svc.submitter.prepareInput(ctx, spec, nil, limit)
}

// editID returns the id of the replacement job, which is the same for the same edit of the same
// round.
func editID(v *jobView, spec *eventv1.JobSpec, overrides *operatorv1.PolicyOverrides) (string, error) {
	parts := [][]byte{[]byte("edit"), []byte(v.job.Id), binary.BigEndian.AppendUint32(nil, v.job.Round)}
	for _, m := range []proto.Message{spec, overrides} {
		data, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
		if err != nil {
			return "", fmt.Errorf("encode edit: %w", err)
		}
		parts = append(parts, data)
	}
	if overrides != nil {
		parts = append(parts, []byte("overrides"))
	}
	return events.DeriveEntityID(parts...), nil
}

// replace submits the new job and discards the old one. The second step runs even if the client has
// disconnected.
func (svc *deadLetterService) replace(ctx context.Context, e *editedJob, by, reason string) error {
	reply, err := svc.doWithRetry(ctx, actors.JobAddress(e.id), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{
		SubmitJob: &eventv1.SubmitJob{Spec: e.spec, Policy: e.policy},
	}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
	defer cancel()
	_, err = svc.doWithRetry(ctx, actors.JobAddress(e.old.job.Id), &eventv1.Command{Kind: &eventv1.Command_DiscardJob{
		DiscardJob: &eventv1.DiscardJob{By: by, Reason: reason, ReplacedBy: e.id, Round: e.old.job.Round},
	}})
	lost := errors.Is(err, job.ErrNotDeadLettered) || errors.Is(err, job.ErrAnotherRound)
	// If another caller has settled the dead letter first, the new job is not needed. It is cancelled only if this call
	// has created it, and not if it is a chunk, because the pipeline chooses between the jobs of a chunk.
	submitted, ok := reply.(job.SubmitReply)
	created := ok && !submitted.Existing
	if !lost || !created || e.spec.Pipeline != "" {
		return err
	}
	_, cerr := svc.doWithRetry(ctx, actors.JobAddress(e.id), &eventv1.Command{Kind: &eventv1.Command_CancelJob{
		CancelJob: &eventv1.CancelJob{By: by, Reason: "the dead letter was requeued or discarded meanwhile"},
	}})
	if errors.Is(cerr, job.ErrDecided) || errors.Is(cerr, job.ErrDeadLettered) {
		cerr = nil
	}
	return errors.Join(err, cerr)
}

// changes lists the differences between the old and the new job, formatted for display.
func (e *editedJob) changes() []*operatorv1.FieldChange {
	var list []*operatorv1.FieldChange
	before, after := e.old.job.Spec, e.spec
	add := func(field, from, to string) {
		if from != to {
			list = append(list, &operatorv1.FieldChange{Field: field, Before: from, After: to})
		}
	}
	add("module", fmt.Sprintf("%x", before.Module), fmt.Sprintf("%x", after.Module))
	add("input", refText(before.Input), refText(after.Input))
	add("fuel_limit", fmt.Sprint(before.FuelLimit), fmt.Sprint(after.FuelLimit))
	add("segment_fuel", fmt.Sprint(before.SegmentFuel), fmt.Sprint(after.SegmentFuel))
	add("min_tier", fmt.Sprint(before.MinTier), fmt.Sprint(after.MinTier))
	add("min_memory_bytes", fmt.Sprint(before.MinMemoryBytes), fmt.Sprint(after.MinMemoryBytes))
	add("priority", fmt.Sprint(before.Priority), fmt.Sprint(after.Priority))
	add("pool", before.Pool, after.Pool)
	add("labels", labelText(before.Labels), labelText(after.Labels))
	add("output", outputText(before.Output), outputText(after.Output))
	for _, p := range []struct {
		field    string
		from, to uint32
	}{
		{field: "redundancy", from: e.old.job.Policy.GetRedundancy(), to: e.policy.GetRedundancy()},
		{field: "margin", from: e.old.job.Policy.GetMargin(), to: e.policy.GetMargin()},
		{field: "max_replicas", from: e.old.job.Policy.GetMaxReplicas(), to: e.policy.GetMaxReplicas()},
		{field: "max_attempts", from: e.old.job.Policy.GetMaxAttempts(), to: e.policy.GetMaxAttempts()},
		{field: "ack_timeout_ms", from: e.old.job.Policy.GetAckTimeoutMs(), to: e.policy.GetAckTimeoutMs()},
		{
			field: "max_execution_timeout_ms",
			from:  e.old.job.Policy.GetMaxExecutionTimeoutMs(),
			to:    e.policy.GetMaxExecutionTimeoutMs(),
		},
	} {
		add(p.field, fmt.Sprint(p.from), fmt.Sprint(p.to))
	}
	return list
}

func refText(ref *eventv1.BlobRef) string {
	return fmt.Sprintf("%x, %d bytes", ref.GetSha256(), ref.GetSize())
}

func labelText(labels []*eventv1.Label) string {
	texts := make([]string, len(labels))
	for i, l := range labels {
		texts[i] = l.GetKey() + "=" + l.GetValue()
	}
	slices.Sort(texts)
	return strings.Join(texts, ", ")
}

func outputText(o *eventv1.OutputSpec) string {
	text := enumName(o.GetDtype().String(), "ELEMENT_TYPE_")
	if len(o.GetShape()) > 0 {
		text += fmt.Sprint(o.Shape)
	}
	if o.GetAllowNonFinite() {
		text += ", non-finite allowed"
	}
	if o.GetMaxBytes() > 0 {
		text += fmt.Sprintf(", at most %d bytes", o.MaxBytes)
	}
	return text
}
