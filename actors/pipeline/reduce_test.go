package pipeline_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const reduce = eventv1.StageFeed_STAGE_FEED_REDUCE

func TestReductionRepeatsUntilOneChunkRemains(t *testing.T) {
	p := resumable(5, stage(each), stage(reduce), stage(each))
	s := submitted(t, p).When(settle(0, verifiedRange(0, 5)...))
	s.When(&eventv1.StartStage{Stage: 1, Manifest: ref(1), Chunks: 4}).Refuses(pipeline.ErrInvalid)
	s.When(&eventv1.StartStage{Stage: 1, Manifest: ref(1), Chunks: 2}).Then(&eventv1.StageStarted{Stage: 1, Manifest: ref(1), Chunks: 2, Repeats: true})
	s.When(settle(1, verified(0), verified(1))).Effects(
		actors.GatherStage{Pipeline: id, Stage: 2, Outputs: []*eventv1.BlobRef{ref(1000), ref(1001)}, Reduce: true},
	)
	s.When(&eventv1.StartStage{Stage: 2, Manifest: ref(2), Chunks: 1}).Effects(
		actors.SubmitChunks{Pipeline: id, Spec: p, Stage: 2, Work: p.Stages[1], Reuse: true, Manifest: ref(2), To: 1},
	)
	s.When(settle(2, verified(0))).Effects(actors.GatherStage{Pipeline: id, Stage: 3, Outputs: []*eventv1.BlobRef{ref(1000)}})
	s.When(&eventv1.StartStage{Stage: 3, Manifest: ref(3), Chunks: 1}).Effects(
		actors.SubmitChunks{Pipeline: id, Spec: p, Stage: 3, Work: p.Stages[2], Reuse: true, Manifest: ref(3), To: 1},
	)
	s.When(settle(3, verified(0))).ThenTypes("JobsSettled", "StageCompleted", "PipelineCompleted")
}

func TestReductionToleratesNoFailure(t *testing.T) {
	p := resumable(4, stage(each), stage(reduce))
	p.MaxFailures = 4
	s := submitted(t, p).When(settle(0, verifiedRange(0, 4)...)).When(&eventv1.StartStage{Stage: 1, Manifest: ref(1), Chunks: 2})
	s.When(settle(1, dead(0))).ThenTypes("JobsSettled", "PipelineFailed")
}

func outputNamed(name any, size uint64) *eventv1.BlobRef {
	sum := sha256.Sum256(fmt.Append(nil, name))
	return &eventv1.BlobRef{Sha256: sum[:], Size: size}
}

func TestReduceGroupsKeepOrderAndHalve(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var outputs []*eventv1.BlobRef
		for _, size := range rapid.SliceOfN(rapid.Uint64Range(0, 150), 1, 200).Draw(rt, "sizes") {
			outputs = append(outputs, outputNamed(size, size))
		}
		groups := pipeline.ReduceGroups(outputs, 200)
		if !slices.Equal(slices.Concat(groups...), outputs) || len(groups) > (len(outputs)+1)/2 {
			rt.Fatalf("%d outputs make the groups %v", len(outputs), groups)
		}
		for _, group := range groups {
			size := uint64(0)
			for _, output := range group {
				size += output.Size
			}
			if size > 200 && len(group) > 2 {
				rt.Fatalf("a group of %d outputs has %d bytes", len(group), size)
			}
		}
	})
}

func TestInsertedOutputChangesFewGroups(t *testing.T) {
	var outputs []*eventv1.BlobRef
	for i := range 2000 {
		outputs = append(outputs, outputNamed(i, 10))
	}
	before := pipeline.ReduceGroups(outputs, 1<<20)
	for at := 0; at < len(outputs); at += 97 {
		changed := 0
		for _, group := range pipeline.ReduceGroups(slices.Insert(slices.Clone(outputs), at, outputNamed(-at-1, 10)), 1<<20) {
			if !slices.ContainsFunc(before, func(old []*eventv1.BlobRef) bool { return slices.Equal(old, group) }) {
				changed++
			}
		}
		if changed == 0 || changed > 3 {
			t.Errorf("an output inserted at %d changes %d of %d groups", at, changed, len(before))
		}
	}
}
