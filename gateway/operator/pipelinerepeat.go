package operator

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events/manifest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// submitOrContinue submits a pipeline. If the client has more chunks and can repeat its request, the result identifies
// the parts of the input so far, of which the first is the request's. The client compares the others with its own.
func (svc *pipelineService) submitOrContinue(
	ctx context.Context, c *caller, id string, spec *eventv1.PipelineSpec,
) ([]*eventv1.ChunkPart, error) {
	err := svc.submitPipeline(ctx, id, spec)
	conflict := errors.Is(err, pipeline.ErrRequestConflict)
	if !conflict && (err != nil || !spec.MoreChunks || spec.RequestId == "") {
		return nil, err
	}
	v, err := svc.entities.readPipeline(ctx, c, id)
	if err == nil && conflict {
		err = svc.matchContent(ctx, id, spec, v.input)
	}
	if err != nil || !spec.MoreChunks {
		return nil, err
	}
	return svc.identifyParts(ctx, v.input, int(spec.Chunks))
}

// matchContent returns ErrRequestConflict unless a request repeats the stored one in all but its manifest, and has the
// same chunks. Their origins may differ. The request may also have only the first part of an input that was stored
// whole, as clients and servers of earlier releases do.
func (svc *pipelineService) matchContent(
	ctx context.Context, id string, spec *eventv1.PipelineSpec, input []*eventv1.ChunkPart,
) error {
	if len(input) == 0 {
		return pipeline.ErrRequestConflict
	}
	whole := spec.MoreChunks && len(input) == 1 && input[0].Chunks > spec.Chunks
	if !whole && input[0].Chunks != spec.Chunks {
		return pipeline.ErrRequestConflict
	}
	stored, err := svc.content.readManifest(ctx, input[0].Manifest)
	if err != nil {
		return err
	}
	given, err := svc.content.readManifest(ctx, spec.Manifest)
	if err != nil {
		return err
	}
	same := func(x, y *eventv1.BlobRef) bool { return proto.Equal(x, y) }
	if !slices.EqualFunc(stored.Chunks[:min(len(stored.Chunks), len(given.Chunks))], given.Chunks, same) {
		return pipeline.ErrRequestConflict
	}
	again := proto.CloneOf(spec)
	again.Manifest = input[0].Manifest
	again.Chunks = input[0].Chunks
	again.MoreChunks = spec.MoreChunks && !whole
	if err := svc.submitPipeline(ctx, id, again); err != nil { // The pipeline compares the other fields.
		return err
	}
	// No fact refers to the request's own manifest.
	u := upload{owner: spec.Tenant, pipeline: id, tenant: spec.Tenant, generation: svc.content.generation()}
	return svc.uploads.claimUnused(ctx, u, []*eventv1.BlobRef{spec.Manifest})
}

// identifyParts applies [manifest.Identify] to the parts of an input. It divides the first part if that has more than
// the given number of chunks.
func (svc *pipelineService) identifyParts(
	ctx context.Context, input []*eventv1.ChunkPart, firstChunks int,
) (parts []*eventv1.ChunkPart, err error) {
	for i, stored := range input {
		m, err := svc.content.readManifest(ctx, stored.Manifest)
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
