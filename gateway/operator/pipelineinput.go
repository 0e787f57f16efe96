package operator

import (
	"context"
	"fmt"
	"io"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxManifestBytes is large enough for a manifest with MaxChunks references.
const maxManifestBytes = 8 << 20

// parallelInputs is the number of a request's inputs that are stored at once. It hides the latency of an object store.
const parallelInputs = 16

// AddChunks appends chunks to the input of a running pipeline, or ends its input.
func (a *API) AddChunks(ctx context.Context, req *operatorv1.AddChunksRequest) (*operatorv1.AddChunksResponse, error) {
	if len(req.Inputs) == 0 && req.More {
		return nil, invalidField("inputs", "must not be empty if more is set")
	}
	tenant, err := a.pipelineTenant(ctx, callerOf(ctx), req.Id)
	if err != nil {
		return nil, err
	}
	add := &eventv1.AddChunks{First: req.First, More: req.More}
	if len(req.Inputs) > 0 {
		current, err := a.policies.current(ctx, a.deps.Log)
		if err != nil {
			return nil, err
		}
		if add.Part, err = a.storeInputs(ctx, tenant, req.Inputs, current.policy.GetMaxInputBytes()); err != nil {
			return nil, err
		}
	}
	_, err = a.deps.Orchestrator.Do(ctx, actors.PipelineAddress(req.Id), &eventv1.Command{Kind: &eventv1.Command_AddChunks{AddChunks: add}})
	return &operatorv1.AddChunksResponse{}, err
}

// prepareManifest sets the spec's manifest from whichever form of the input the request has, and
// checks that every chunk exists. limit is the maximum size of a chunk.
func (a *API) prepareManifest(ctx context.Context, req *operatorv1.SubmitPipelineRequest, limit uint64) (err error) {
	spec := req.Spec
	var part *eventv1.ChunkPart
	switch {
	case len(req.Chunks) > 0 && spec.Manifest != nil:
		return invalidField("chunks", "set either chunks or manifest, not both")
	case len(req.Inputs) > 0 && (len(req.Chunks) > 0 || spec.Manifest != nil):
		return invalidField("inputs", "set only one of inputs, chunks and manifest")
	case len(req.Inputs) > 0:
		part, err = a.storeInputs(ctx, spec.Tenant, req.Inputs, limit)
	case len(req.Chunks) > 0:
		if err = a.checkChunks(ctx, spec.Tenant, req.Chunks, limit); err == nil {
			part, err = a.storeManifest(ctx, req.Chunks)
		}
	default:
		return a.checkManifest(ctx, spec, limit)
	}
	spec.Manifest, spec.Chunks = part.GetManifest(), part.GetChunks()
	return err
}

// matchWholeInput handles a request that has the first part of an input and repeats a request that
// had all of it, as clients and servers of earlier releases send it. It returns the stored input as
// two parts, the request's and the rest, so that the client can compare the rest with its own.
func (a *API) matchWholeInput(ctx context.Context, c *caller, id string, spec *eventv1.PipelineSpec) ([]*eventv1.ChunkPart, error) {
	v, err := a.readPipeline(ctx, c, id)
	if err != nil {
		return nil, err
	}
	if len(v.input) != 1 || v.input[0].Chunks <= spec.Chunks {
		return nil, pipeline.ErrRequestConflict
	}
	whole := proto.CloneOf(spec)
	whole.Manifest, whole.Chunks, whole.MoreChunks = v.input[0].Manifest, v.input[0].Chunks, false
	if err := a.submitPipeline(ctx, id, whole); err != nil { // The pipeline compares the other fields.
		return nil, err
	}
	manifest, err := a.readManifest(ctx, whole.Manifest)
	if err != nil {
		return nil, err
	}
	first, err := a.storeManifest(ctx, manifest.Chunks[:spec.Chunks])
	if err != nil {
		return nil, err
	}
	if !proto.Equal(first.Manifest, spec.Manifest) {
		return nil, pipeline.ErrRequestConflict
	}
	rest, err := a.storeManifest(ctx, manifest.Chunks[spec.Chunks:])
	return []*eventv1.ChunkPart{first, rest}, err
}

// storeInputs stores the inputs that carry their content, checks that the others exist, and stores
// the manifest that lists them all.
func (a *API) storeInputs(ctx context.Context, tenant string, inputs []*operatorv1.ChunkInput, limit uint64) (*eventv1.ChunkPart, error) {
	refs := make([]*eventv1.BlobRef, len(inputs))
	group, groupCtx := errgroup.WithContext(ctx)
	for first := range min(len(inputs), parallelInputs) {
		group.Go(func() (err error) {
			for i := first; i < len(inputs) && err == nil; i += parallelInputs {
				refs[i], err = a.storeInput(groupCtx, tenant, i, inputs[i], limit)
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return a.storeManifest(ctx, refs)
}

func (a *API) storeInput(ctx context.Context, tenant string, i int, in *operatorv1.ChunkInput, limit uint64) (*eventv1.BlobRef, error) {
	if in.Ref == nil && uint64(len(in.Data)) <= limit {
		return a.storeBlob(ctx, in.Data)
	}
	switch field := fmt.Sprintf("inputs[%d]", i); {
	case in.Ref == nil:
		return nil, aboveLimit(field, uint64(len(in.Data)), "max_input_bytes", limit)
	case len(in.Data) > 0:
		return nil, invalidField(field, "set either ref or data, not both")
	default:
		return in.Ref, a.checkContent(ctx, tenant, field, in.Ref, limit)
	}
}

func (a *API) storeManifest(ctx context.Context, chunks []*eventv1.BlobRef) (*eventv1.ChunkPart, error) {
	data, err := proto.Marshal(&eventv1.ChunkManifest{Chunks: chunks})
	if err != nil {
		return nil, fmt.Errorf("encode manifest: %w", err)
	}
	ref, err := a.storeBlob(ctx, data)
	return &eventv1.ChunkPart{Manifest: ref, Chunks: uint32(len(chunks))}, err
}

// checkManifest checks a manifest that the client has uploaded, and the chunks that it lists.
func (a *API) checkManifest(ctx context.Context, spec *eventv1.PipelineSpec, limit uint64) error {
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
