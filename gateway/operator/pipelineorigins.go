package operator

import (
	"context"
	"slices"
	"sort"

	lru "github.com/hashicorp/golang-lru/v2"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// cachedManifests is the number of manifests whose origins an originReader keeps.
const cachedManifests = 64

// An originReader finds the input from which a chunk of any stage derives. Its view may advance between calls.
type originReader struct {
	content *contentStore
	view    *pipelineView
	ends    []uint32 // for each part of the input that was needed, the number of the chunk after it
	parts   *lru.Cache[int, []string]
}

func newOriginReader(content *contentStore, v *pipelineView) *originReader {
	return &originReader{content: content, view: v, parts: newLRU[int, []string](cachedManifests)}
}

// of returns the number and the origin of the input's chunk, or nil if the chunk derives from several.
func (r *originReader) of(ctx context.Context, stage, chunk uint32) (input *uint32, origin string, err error) {
	if r.view.followsJoin(stage) {
		return nil, "", nil
	}
	chunk = r.inputChunk(stage, chunk)
	for n := len(r.ends); n < len(r.view.input); n++ {
		r.ends = append(r.ends, r.view.input[n].Chunks)
		if n > 0 {
			r.ends[n] += r.ends[n-1]
		}
	}
	n, _ := slices.BinarySearch(r.ends, chunk+1)
	if n == len(r.ends) || r.view.p.Deleted != nil {
		return &chunk, "", nil
	}
	part := r.view.input[n]
	origins, ok := r.parts.Get(n)
	if !ok {
		manifest, err := r.content.readManifest(ctx, part.Manifest)
		if err != nil {
			return nil, "", err
		}
		origins = manifest.Origins
		r.parts.Add(n, origins)
	}
	if i := int(chunk + part.Chunks - r.ends[n]); i < len(origins) {
		origin = origins[i]
	}
	return &chunk, origin, nil
}

// inputChunk undoes the renumbering of chunks, by which each stage closes the holes of the previous one.
func (r *originReader) inputChunk(stage, chunk uint32) uint32 {
	for ; stage > 0; stage-- {
		holes := r.view.sortedHoles(stage - 1)
		// Hole i has holes[i]-i outputs before it.
		chunk += uint32(sort.Search(len(holes), func(i int) bool { return holes[i]-uint32(i) > chunk }))
	}
	return chunk
}

// followsJoin reports whether a stage, or one before it, joins the outputs of several chunks.
func (v *pipelineView) followsJoin(stage uint32) bool {
	stages := v.spec.GetStages()
	return slices.ContainsFunc(stages[1:min(int(stage)+1, len(stages))], func(s *eventv1.StageSpec) bool {
		return s.Feed == eventv1.StageFeed_STAGE_FEED_GATHER || s.Feed == eventv1.StageFeed_STAGE_FEED_REDUCE
	})
}
