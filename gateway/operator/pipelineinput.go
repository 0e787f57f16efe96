package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/manifest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxManifestBytes is large enough for a manifest with MaxChunks references.
const maxManifestBytes = 8 << 20

// AddChunks appends chunks to the input of a running pipeline, or ends its input.
func (a *API) AddChunks(ctx context.Context, req *operatorv1.AddChunksRequest) (*operatorv1.AddChunksResponse, error) {
	if len(req.Inputs) == 0 && req.More {
		return nil, invalidField("inputs", "must not be empty if more is set")
	}
	if err := events.CheckEntityID(req.Id); err != nil { // beginUpload would accept an empty one.
		return nil, err
	}
	u, err := a.beginUpload(ctx, req.Id)
	if err != nil {
		return nil, err
	}
	if len(req.Inputs) == 0 {
		return &operatorv1.AddChunksResponse{}, a.addPart(ctx, req, nil)
	}
	current, err := a.policies.current(ctx, a.deps.Log)
	if err != nil {
		return nil, err
	}
	release, err := a.admitInputs(ctx, u.tenant, req.Inputs)
	defer release()
	if err != nil {
		return nil, err
	}
	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	part, err := a.storeInputs(ctx, u.tenant, req.Inputs, current.policy.GetMaxInputBytes())
	if err != nil {
		return nil, err
	}
	err = a.addPart(ctx, req, part)
	if errors.Is(err, pipeline.ErrEnded) || errors.Is(err, actors.ErrDeleted) { // No fact refers to what was stored.
		stored := []*eventv1.BlobRef{part.Manifest}
		for _, in := range req.Inputs {
			stored = appendData(stored, in.Data)
		}
		err = cmp.Or(a.claimUpload(ctx, u, stored), err)
	}
	return &operatorv1.AddChunksResponse{}, err
}

func (a *API) addPart(ctx context.Context, req *operatorv1.AddChunksRequest, part *eventv1.ChunkPart) error {
	add := &eventv1.Command_AddChunks{AddChunks: &eventv1.AddChunks{First: req.First, More: req.More, Part: part}}
	_, err := a.deps.Orchestrator.Do(ctx, actors.PipelineAddress(req.Id), &eventv1.Command{Kind: add})
	return err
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
			part, err = a.storeManifest(ctx, req.Chunks, nil)
		}
	default:
		return a.checkManifest(ctx, spec, limit)
	}
	spec.Manifest, spec.Chunks = part.GetManifest(), part.GetChunks()
	return err
}

// submitOrContinue submits a pipeline. If the client has more chunks and can repeat its request, the result identifies
// the parts of the input so far, of which the first is the request's. The client compares the others with its own.
func (a *API) submitOrContinue(ctx context.Context, c *caller, id string, spec *eventv1.PipelineSpec) ([]*eventv1.ChunkPart, error) {
	err := a.submitPipeline(ctx, id, spec)
	conflict := errors.Is(err, pipeline.ErrRequestConflict)
	if !conflict && (err != nil || !spec.MoreChunks || spec.RequestId == "") {
		return nil, err
	}
	v, err := a.readPipeline(ctx, c, id)
	if err == nil && conflict {
		err = a.matchContent(ctx, id, spec, v.input)
	}
	if err != nil || !spec.MoreChunks {
		return nil, err
	}
	return a.identifyParts(ctx, v.input, int(spec.Chunks))
}

// matchContent returns ErrRequestConflict unless a request repeats the stored one in all but its manifest, and has the same
// chunks. Their origins may differ. The request may also have only the first part of an input that was stored whole, as
// clients and servers of earlier releases do.
func (a *API) matchContent(ctx context.Context, id string, spec *eventv1.PipelineSpec, input []*eventv1.ChunkPart) error {
	if len(input) == 0 {
		return pipeline.ErrRequestConflict
	}
	whole := spec.MoreChunks && len(input) == 1 && input[0].Chunks > spec.Chunks
	if !whole && input[0].Chunks != spec.Chunks {
		return pipeline.ErrRequestConflict
	}
	stored, err := a.readManifest(ctx, input[0].Manifest)
	if err != nil {
		return err
	}
	given, err := a.readManifest(ctx, spec.Manifest)
	if err != nil {
		return err
	}
	same := func(x, y *eventv1.BlobRef) bool { return proto.Equal(x, y) }
	if !slices.EqualFunc(stored.Chunks[:min(len(stored.Chunks), len(given.Chunks))], given.Chunks, same) {
		return pipeline.ErrRequestConflict
	}
	again := proto.CloneOf(spec)
	again.Manifest, again.Chunks, again.MoreChunks = input[0].Manifest, input[0].Chunks, spec.MoreChunks && !whole
	return a.submitPipeline(ctx, id, again) // The pipeline compares the other fields.
}

// identifyParts applies [manifest.Identify] to the parts of an input. It divides the first part if that has more than the
// given number of chunks.
func (a *API) identifyParts(ctx context.Context, input []*eventv1.ChunkPart, firstChunks int) (parts []*eventv1.ChunkPart, err error) {
	for i, stored := range input {
		m, err := a.readManifest(ctx, stored.Manifest)
		if err != nil {
			return nil, err
		}
		runs := [][]*eventv1.BlobRef{m.Chunks}
		if i == 0 && len(m.Chunks) > firstChunks {
			runs = [][]*eventv1.BlobRef{m.Chunks[:firstChunks], m.Chunks[firstChunks:]}
		}
		for _, chunks := range runs {
			part, err := manifest.Identify(chunks)
			if err != nil {
				return nil, err
			}
			parts = append(parts, part)
		}
	}
	return parts, nil
}

// storeInputs stores the inputs that carry their content, checks that the others exist, and stores
// the manifest that lists them all.
func (a *API) storeInputs(ctx context.Context, tenant string, inputs []*operatorv1.ChunkInput, limit uint64) (*eventv1.ChunkPart, error) {
	refs, origins := make([]*eventv1.BlobRef, len(inputs)), make([]string, len(inputs))
	for i, in := range inputs {
		origins[i] = in.Origin
	}
	if err := checkOrigins("inputs[%d].origin", origins); err != nil {
		return nil, err
	}
	if err := packTogether(ctx, a, inputs, (*operatorv1.ChunkInput).GetData); err != nil {
		return nil, err
	}
	err := eachBlob(ctx, len(inputs), func(ctx context.Context, i int) (err error) {
		refs[i], err = a.storeInput(ctx, tenant, i, inputs[i], limit)
		return err
	})
	if err != nil {
		return nil, err
	}
	return a.storeManifest(ctx, refs, origins)
}

// checkOrigins validates the origins of chunks. field is a format for an origin's index.
func checkOrigins(field string, origins []string) error {
	for i, origin := range origins {
		if checkText(field, origin, manifest.MaxOrigin) != nil {
			return checkText(fmt.Sprintf(field, i), origin, manifest.MaxOrigin)
		}
	}
	return nil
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

func (a *API) storeManifest(ctx context.Context, chunks []*eventv1.BlobRef, origins []string) (*eventv1.ChunkPart, error) {
	data, err := manifest.Encode(chunks, origins)
	if err != nil {
		return nil, err
	}
	ref, err := a.storeBlob(ctx, data)
	return &eventv1.ChunkPart{Manifest: ref, Chunks: uint32(len(chunks))}, err
}

// checkManifest checks a manifest that the client has uploaded, and the chunks that it lists.
func (a *API) checkManifest(ctx context.Context, spec *eventv1.PipelineSpec, limit uint64) error {
	if err := a.checkContent(ctx, spec.Tenant, "manifest", spec.Manifest, maxManifestBytes); err != nil {
		return err
	}
	m, err := a.readManifest(ctx, spec.Manifest)
	if err != nil {
		return err
	}
	if len(m.Chunks) == 0 || spec.Chunks != uint32(len(m.Chunks)) {
		return invalidField("chunks", "must equal the number of chunks in the manifest, which must be at least 1")
	}
	if len(m.Origins) > 0 && len(m.Origins) != len(m.Chunks) {
		return invalidField("manifest.origins", "must be empty or have an entry for each chunk")
	}
	if err := checkOrigins("manifest.origins[%d]", m.Origins); err != nil {
		return err
	}
	return a.checkChunks(ctx, spec.Tenant, m.Chunks, limit)
}

func (a *API) readManifest(ctx context.Context, ref *eventv1.BlobRef) (*eventv1.ChunkManifest, error) {
	content, _, err := a.deps.Blobs.Open(ctx, [32]byte(ref.Sha256))
	if err != nil {
		return nil, fmt.Errorf("manifest: %w", openError(ref.Sha256, err))
	}
	defer content.Close()
	data, err := io.ReadAll(io.LimitReader(content, maxManifestBytes))
	if err != nil {
		return nil, fmt.Errorf("manifest: %w", readError(ref.Sha256, err))
	}
	if err := countWire(data, manifestType); err != nil {
		return nil, fmt.Errorf("manifest: %w", err)
	}
	m := new(eventv1.ChunkManifest)
	if err := proto.Unmarshal(data, m); err != nil {
		return nil, invalidField("manifest", "is not a ChunkManifest")
	}
	return m, nil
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
