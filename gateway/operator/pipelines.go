package operator

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxManifestBytes is large enough for a manifest with MaxChunks references.
const maxManifestBytes = 8 << 20

// SubmitPipeline validates all stages, stores the manifest and submits the pipeline. A stage's
// policy in the request is treated as a set of overrides, with the same bounds as a job's.
func (a *API) SubmitPipeline(ctx context.Context, req *operatorv1.SubmitPipelineRequest) (*operatorv1.SubmitPipelineResponse, error) {
	c, spec := callerOf(ctx), req.Spec
	if spec == nil {
		return nil, invalidField("spec", "is required")
	}
	current, err := a.policies.current(ctx, a.deps.Log)
	if err != nil {
		return nil, err
	}
	tenant, err := c.resolveTenant(spec.Tenant)
	if err != nil {
		return nil, err
	}
	spec.Tenant = tenant
	if err := checkText("name", spec.Name, maxName); err != nil {
		return nil, err
	}
	if err := checkText("request_id", spec.RequestId, maxName); err != nil {
		return nil, err
	}
	if len(spec.Stages) == 0 || len(spec.Stages) > MaxStages {
		return nil, invalidField("stages", "must have 1 to 16 entries")
	}
	for i, stage := range spec.Stages {
		if err := a.prepareStage(ctx, c, current, tenant, stage); err != nil {
			return nil, fmt.Errorf("stage %d: %w", i, err)
		}
	}
	if err := a.prepareManifest(ctx, spec, req.Chunks, current.policy.GetMaxInputBytes()); err != nil {
		return nil, err
	}
	if spec.MaxFailures > spec.Chunks {
		return nil, invalidField("max_failures", "must not exceed the number of chunks")
	}
	id := a.idFor("pipeline", tenant, spec.RequestId, actors.PipelineAddress)
	_, err = a.deps.Orchestrator.Do(ctx, actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{
		SubmitPipeline: &eventv1.SubmitPipeline{Spec: spec},
	}})
	if err != nil {
		return nil, err
	}
	return &operatorv1.SubmitPipelineResponse{Id: id}, nil
}

// prepareStage validates a stage's template and resolves its policy.
func (a *API) prepareStage(ctx context.Context, c *caller, current versionedPolicy, tenant string, stage *eventv1.StageSpec) error {
	work := stage.GetTemplate()
	switch {
	case work == nil:
		return invalidField("template", "is required")
	case work.Input != nil:
		return invalidField("template.input", "must not be set: the orchestrator sets it for each chunk")
	case work.RequestId != "":
		return invalidField("template.request_id", "must not be set: set request_id on the pipeline")
	case work.Tenant != "" && work.Tenant != tenant:
		return invalidField("template.tenant", "must be empty or equal to the pipeline's tenant")
	case work.Kind == eventv1.JobKind_JOB_KIND_LITE_TEST:
		return invalidField("template.kind", "must not be lite_test, because a stage has no known answer")
	case eventv1.StageFeed_name[int32(stage.Feed)] == "":
		return invalidField("feed", "unknown value")
	case stage.ChunkBytes > current.policy.GetMaxInputBytes():
		return invalidField("chunk_bytes", "exceeds the deployment's max_input_bytes")
	}
	if err := checkText("stage.name", stage.Name, maxName); err != nil {
		return err
	}
	work.Tenant = tenant
	if err := c.checkSpec(work, current.policy); err != nil {
		return err
	}
	if err := a.checkModule(ctx, tenant, work.Module); err != nil {
		return err
	}
	if err := a.checkVerificationKey(ctx, tenant, work.Proof); err != nil {
		return err
	}
	if err := a.checkShared(ctx, tenant, work.Shared); err != nil {
		return err
	}
	policy, err := current.resolve(work.Kind, overridesOf(stage.Policy))
	stage.Policy = policy
	return err
}

// overridesOf converts a policy that a client supplied to overrides.
func overridesOf(p *eventv1.JobPolicy) *operatorv1.PolicyOverrides {
	if p == nil {
		return nil
	}
	return &operatorv1.PolicyOverrides{
		Redundancy: p.Redundancy, Margin: p.Margin, MaxReplicas: p.MaxReplicas, MaxAttempts: p.MaxAttempts,
		AckTimeoutMs: p.AckTimeoutMs, MaxExecutionTimeoutMs: p.MaxExecutionTimeoutMs,
		MaxWrongPerMillion: p.MaxWrongPerMillion, Value: p.Value, InTurn: p.InTurn,
	}
}

// prepareManifest stores the list of chunks as a manifest, or reads the referenced manifest, and
// checks that every chunk exists.
func (a *API) prepareManifest(ctx context.Context, spec *eventv1.PipelineSpec, chunks []*eventv1.BlobRef, limit uint64) error {
	if len(chunks) > 0 {
		if spec.Manifest != nil {
			return invalidField("chunks", "set either chunks or manifest, not both")
		}
		if err := a.checkChunks(ctx, spec.Tenant, chunks, limit); err != nil {
			return err
		}
		data, err := proto.Marshal(&eventv1.ChunkManifest{Chunks: chunks})
		if err != nil {
			return fmt.Errorf("encode manifest: %w", err)
		}
		spec.Manifest, err = a.storeBlob(ctx, data)
		spec.Chunks = uint32(len(chunks))
		return err
	}
	if err := a.checkContent(ctx, spec.Tenant, "manifest", spec.Manifest, maxManifestBytes); err != nil {
		return err
	}
	manifest, err := a.readManifest(ctx, spec.Manifest)
	if err != nil {
		return err
	}
	if len(manifest.Chunks) == 0 || spec.Chunks != uint32(len(manifest.Chunks)) {
		return invalidField("chunks", "must equal the number of chunks in the manifest, which must be at least 1")
	}
	return a.checkChunks(ctx, spec.Tenant, manifest.Chunks, limit)
}

func (a *API) readManifest(ctx context.Context, ref *eventv1.BlobRef) (*eventv1.ChunkManifest, error) {
	content, _, err := a.deps.Blobs.Open(ctx, [32]byte(ref.Sha256))
	if err != nil {
		return nil, fmt.Errorf("manifest: %w", err)
	}
	defer content.Close()
	data, err := io.ReadAll(io.LimitReader(content, maxManifestBytes))
	if err != nil {
		return nil, fmt.Errorf("manifest: %w: %w", events.ErrUnavailable, err)
	}
	if err := countWire(data, manifestType); err != nil {
		return nil, fmt.Errorf("manifest: %w", err)
	}
	manifest := new(eventv1.ChunkManifest)
	if err := proto.Unmarshal(data, manifest); err != nil {
		return nil, invalidField("manifest", "is not a ChunkManifest")
	}
	return manifest, nil
}

// checkChunks checks that every chunk exists. It looks up each distinct chunk once.
func (a *API) checkChunks(ctx context.Context, tenant string, chunks []*eventv1.BlobRef, limit uint64) error {
	if len(chunks) > MaxChunks {
		return invalidField("chunks", "must have at most 100,000 entries")
	}
	seen := make(map[string]uint64, len(chunks))
	for i, ref := range chunks {
		field := fmt.Sprintf("chunks[%d]", i)
		if size, ok := seen[string(ref.GetSha256())]; ok && size == ref.GetSize() {
			continue
		}
		if err := a.checkContent(ctx, tenant, field, ref, limit); err != nil {
			return err
		}
		seen[string(ref.Sha256)] = ref.Size
	}
	return nil
}

// GetPipeline returns a pipeline's current state.
func (a *API) GetPipeline(ctx context.Context, req *operatorv1.GetPipelineRequest) (*operatorv1.GetPipelineResponse, error) {
	v, err := a.readPipeline(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return nil, err
	}
	return &operatorv1.GetPipelineResponse{Pipeline: v.p}, nil
}

// CancelPipeline cancels a pipeline and its open jobs.
func (a *API) CancelPipeline(ctx context.Context, req *operatorv1.CancelPipelineRequest) (*operatorv1.CancelPipelineResponse, error) {
	c := callerOf(ctx)
	if err := checkReason(req.Reason, false); err != nil {
		return nil, err
	}
	if _, err := a.readPipeline(ctx, c, req.Id); err != nil {
		return nil, err
	}
	_, err := a.deps.Orchestrator.Do(ctx, actors.PipelineAddress(req.Id), &eventv1.Command{Kind: &eventv1.Command_CancelPipeline{
		CancelPipeline: &eventv1.CancelPipeline{By: c.name, Reason: req.Reason},
	}})
	return &operatorv1.CancelPipelineResponse{}, err
}

// DownloadOutput streams the outputs of the last stage in chunk order. A failed chunk, which the
// pipeline's max_failures may allow, is skipped, and an empty chunk is sent as one empty response.
// When a download resumes at an offset, chunks that lie entirely before it are not read.
func (a *API) DownloadOutput(ctx context.Context, req *operatorv1.DownloadOutputRequest, out *connect.ServerStream[operatorv1.DownloadOutputResponse]) error {
	v, err := a.readPipeline(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return err
	}
	if v.p.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED {
		return fmt.Errorf("%w: it is %s", errNotCompleted, enumName(v.p.State.String(), "PIPELINE_STATE_"))
	}
	at := uint64(0) // offset in the concatenated output
	for _, chunk := range slices.Sorted(maps.Keys(v.outputs)) {
		ref := v.outputs[chunk]
		if end := at + ref.GetSize(); end < req.From || end == req.From && ref.GetSize() > 0 {
			at = end
			continue
		}
		err := a.sendContent(ctx, ref, func(part []byte) error {
			known := min(req.From-min(at, req.From), uint64(len(part)))
			at += known
			if part = part[known:]; len(part) == 0 && known > 0 {
				return nil
			}
			m := &operatorv1.DownloadOutputResponse{Chunk: chunk, Data: part, At: at}
			at += uint64(len(part))
			return out.Send(m)
		})
		if err != nil {
			return fmt.Errorf("chunk %d: %w", chunk, err)
		}
	}
	return nil
}
