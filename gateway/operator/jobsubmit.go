package operator

import (
	"context"
	"crypto/sha256"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A jobSubmitter validates new jobs, stores their payloads and sends them to their entities.
type jobSubmitter struct {
	orchestrator Orchestrator
	expect       func(sum [32]byte, input []byte) // may be nil
	owners       *ownership.Registry
	entities     *entityReader
	content      *contentStore
	uploads      *uploader
	modules      *moduleRegistry
	poolResolver *poolResolver
}

func newJobSubmitter(c *components) *jobSubmitter {
	return &jobSubmitter{
		orchestrator: c.deps.Orchestrator,
		expect:       c.deps.Expect,
		owners:       c.owners,
		entities:     c.entities,
		content:      c.content,
		uploads:      c.uploads,
		modules:      c.modules,
		poolResolver: c.poolResolver,
	}
}

// submit sends the result of submission to the job.
func (js *jobSubmitter) submit(id string, cmd *eventv1.Command, done func(reply any, err error)) {
	host, ok := js.orchestrator.(interface {
		TellNew(to actors.Address, cmd *eventv1.Command, done func(reply any, err error))
	})
	if ok && cmd.GetSubmitJob().Spec.RequestId == "" {
		host.TellNew(actors.JobAddress(id), cmd, done)
		return
	}
	js.orchestrator.Tell(actors.JobAddress(id), cmd, done)
}

// conclude returns the function that takes the outcome of an admitted job. It accounts for the payload of a refused
// one, releases the reservation, and then calls done. It does not block, because the actor host calls it.
func (js *jobSubmitter) conclude(
	ctx context.Context, j *admittedJob, done func(reply any, err error),
) func(reply any, err error) {
	return func(reply any, err error) {
		if err == nil || len(j.stored) == 0 {
			j.release()
			done(reply, err)
			return
		}
		go func() {
			refusal := js.uploads.claimIfRefused(ctx, upload{owner: j.tenant}, j.stored, err)
			j.release()
			done(nil, refusal)
		}()
	}
}

// submission validates a job and returns its id and the command that submits it.
func (js *jobSubmitter) submission(
	ctx context.Context, c *caller, current versionedPolicy, job *operatorv1.NewJob, admitted *admittedJob,
) (string, *eventv1.Command, error) {
	if admitted.err != nil {
		return "", nil, admitted.err
	}
	given := job.Spec.Input
	cmd, err := js.prepareJob(ctx, c, current, job)
	if job.Spec.Input != given {
		admitted.stored = []*eventv1.BlobRef{job.Spec.Input}
	}
	if err != nil {
		return "", nil, err
	}
	return admitted.id, &eventv1.Command{Kind: cmd}, nil
}

// prepareJob validates a job, stores its payload and resolves its policy.
func (js *jobSubmitter) prepareJob(
	ctx context.Context, c *caller, current versionedPolicy, job *operatorv1.NewJob,
) (*eventv1.Command_SubmitJob, error) {
	spec := job.GetSpec()
	if spec == nil {
		return nil, invalidField("spec", "is required")
	}
	tenant, err := c.resolveTenant(spec.Tenant)
	if err != nil {
		return nil, err
	}
	spec.Tenant = tenant
	if err := js.poolResolver.resolveJobPool(ctx, spec); err != nil {
		return nil, err
	}
	earlier, err := js.entities.earlierJobSpec(ctx, spec)
	if err != nil {
		return nil, err
	}
	if err := js.modules.completeSpec(ctx, c, spec, earlier, current.policy); err != nil {
		return nil, err
	}
	policy, err := current.resolve(spec.Kind, job.Overrides)
	if err != nil {
		return nil, err
	}
	if err := js.prepareInput(ctx, spec, job.Payload, inputLimit(spec, current.policy)); err != nil {
		return nil, err
	}
	return &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: spec, Policy: policy}}, nil
}

// prepareInput stores the payload, or checks that the referenced input exists. It stores nothing before all checks have
// passed, because the payload of a refused job uses quota.
func (js *jobSubmitter) prepareInput(ctx context.Context, spec *eventv1.JobSpec, payload []byte, limit uint64) error {
	if err := js.checkData(ctx, spec, payload, limit); err != nil || len(payload) == 0 {
		return err
	}
	ref, err := js.content.storeBlob(ctx, payload)
	spec.Input = ref
	if err != nil {
		return err
	}
	// The next job of the batch may refer to the payload before this job is in the log.
	if callerOf(ctx).Is(access.Client) {
		js.owners.Remember(spec.Tenant, [32]byte(ref.Sha256))
	}
	if js.expect != nil {
		js.expect([32]byte(ref.Sha256), payload)
	}
	return nil
}

// checkData checks a job's input, shared data and verification key. The shared data may include the payload.
func (js *jobSubmitter) checkData(ctx context.Context, spec *eventv1.JobSpec, payload []byte, limit uint64) error {
	switch {
	case len(payload) == 0:
		if err := js.content.checkContent(ctx, spec.Tenant, "input", spec.Input, limit); err != nil {
			return err
		}
	case spec.Input != nil:
		return invalidField("payload", "set either payload or input, not both")
	case uint64(len(payload)) > limit:
		return invalidField("payload", "exceeds the deployment's max_input_bytes")
	}
	if err := js.content.checkShared(ctx, spec.Tenant, withoutPayload(spec.Shared, payload)); err != nil {
		return err
	}
	return js.content.checkVerificationKey(ctx, spec.Tenant, spec.GetProof())
}

// withoutPayload returns the references that do not name the payload. It hashes the payload only if one has its size.
func withoutPayload(refs []*eventv1.BlobRef, payload []byte) []*eventv1.BlobRef {
	hasSize := func(b *eventv1.BlobRef) bool { return b.GetSize() == uint64(len(payload)) }
	if len(payload) == 0 || !slices.ContainsFunc(refs, hasSize) {
		return refs
	}
	sum := sha256.Sum256(payload)
	return slices.DeleteFunc(slices.Clone(refs), func(b *eventv1.BlobRef) bool {
		return hasSize(b) && slices.Equal(b.Sha256, sum[:])
	})
}
