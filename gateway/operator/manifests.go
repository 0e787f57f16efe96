package operator

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/manifest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxManifestBytes is large enough for a manifest with MaxChunks references.
const maxManifestBytes = 8 << 20

// prepareManifest sets the spec's manifest from whichever form of the input the request has, and
// checks that every chunk exists. limit is the maximum size of a chunk.
func (cs *contentStore) prepareManifest(
	ctx context.Context, req *operatorv1.SubmitPipelineRequest, limit uint64,
) (err error) {
	spec := req.Spec
	var part *eventv1.ChunkPart
	switch {
	case len(req.Chunks) > 0 && spec.Manifest != nil:
		return invalidField("chunks", "set either chunks or manifest, not both")
	case len(req.Inputs) > 0 && (len(req.Chunks) > 0 || spec.Manifest != nil):
		return invalidField("inputs", "set only one of inputs, chunks and manifest")
	case len(req.Inputs) > 0:
		part, err = cs.storeInputs(ctx, spec.Tenant, req.Inputs, limit)
	case len(req.Chunks) > 0:
		if err = cs.checkChunks(ctx, spec.Tenant, req.Chunks, limit); err == nil {
			part, err = cs.storeManifest(ctx, req.Chunks, nil)
		}
	default:
		return cs.checkManifest(ctx, spec, limit)
	}
	spec.Manifest = part.GetManifest()
	spec.Chunks = part.GetChunks()
	return err
}

// storeInputs stores the inputs that carry their content, checks that the others exist, and stores
// the manifest that lists them all.
func (cs *contentStore) storeInputs(
	ctx context.Context, tenant string, inputs []*operatorv1.ChunkInput, limit uint64,
) (*eventv1.ChunkPart, error) {
	refs := make([]*eventv1.BlobRef, len(inputs))
	origins := make([]string, len(inputs))
	for i, in := range inputs {
		origins[i] = in.Origin
	}
	if err := checkOrigins("inputs[%d].origin", origins); err != nil {
		return nil, err
	}
	if err := packTogether(ctx, cs, inputs, (*operatorv1.ChunkInput).GetData); err != nil {
		return nil, err
	}
	err := eachBlob(ctx, len(inputs), func(ctx context.Context, i int) (err error) {
		refs[i], err = cs.storeInput(ctx, tenant, i, inputs[i], limit)
		return err
	})
	if err != nil {
		return nil, err
	}
	return cs.storeManifest(ctx, refs, origins)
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

func (cs *contentStore) storeInput(
	ctx context.Context, tenant string, i int, in *operatorv1.ChunkInput, limit uint64,
) (*eventv1.BlobRef, error) {
	if in.Ref == nil && uint64(len(in.Data)) <= limit {
		return cs.storeBlob(ctx, in.Data)
	}
	switch field := fmt.Sprintf("inputs[%d]", i); {
	case in.Ref == nil:
		return nil, aboveLimit(field, uint64(len(in.Data)), "max_input_bytes", limit)
	case len(in.Data) > 0:
		return nil, invalidField(field, "set either ref or data, not both")
	default:
		return in.Ref, cs.checkContent(ctx, tenant, field, in.Ref, limit)
	}
}

func (cs *contentStore) storeManifest(
	ctx context.Context, chunks []*eventv1.BlobRef, origins []string,
) (*eventv1.ChunkPart, error) {
	data, err := manifest.Encode(chunks, origins)
	if err != nil {
		return nil, err
	}
	ref, err := cs.storeBlob(ctx, data)
	return &eventv1.ChunkPart{Manifest: ref, Chunks: uint32(len(chunks))}, err
}

// checkManifest checks a manifest that the client has uploaded, and the chunks that it lists.
func (cs *contentStore) checkManifest(ctx context.Context, spec *eventv1.PipelineSpec, limit uint64) error {
	if err := cs.checkContent(ctx, spec.Tenant, "manifest", spec.Manifest, maxManifestBytes); err != nil {
		return err
	}
	m, err := cs.readManifest(ctx, spec.Manifest)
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
	return cs.checkChunks(ctx, spec.Tenant, m.Chunks, limit)
}

func (cs *contentStore) readManifest(ctx context.Context, ref *eventv1.BlobRef) (*eventv1.ChunkManifest, error) {
	content, _, err := cs.blobs.Open(ctx, [32]byte(ref.Sha256))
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
func (cs *contentStore) checkChunks(ctx context.Context, tenant string, chunks []*eventv1.BlobRef, limit uint64) error {
	if len(chunks) > MaxChunks {
		return invalidField("chunks", "must have at most 100,000 entries")
	}
	seen := make(map[string]uint64, len(chunks))
	for i, ref := range chunks {
		field := fmt.Sprintf("chunks[%d]", i)
		if size, ok := seen[string(ref.GetSha256())]; ok && size == ref.GetSize() {
			continue
		}
		if err := cs.checkContent(ctx, tenant, field, ref, limit); err != nil {
			return err
		}
		seen[string(ref.Sha256)] = ref.Size
	}
	return nil
}
