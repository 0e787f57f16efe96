package sample

import (
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Mode returns the value of sampling for the jobs of a pipeline.
func Mode(p *eventv1.PipelineSpec) eventv1.Sampling {
	switch {
	case p.GetSample() == nil:
		return eventv1.Sampling_SAMPLING_UNSPECIFIED
	case p.Sample.MaxWrongPerMillion == 0:
		return eventv1.Sampling_SAMPLING_TIMED
	}
	return eventv1.Sampling_SAMPLING_BOUNDED
}

// ChunkSpec returns the spec of the job that an effect submits for a chunk.
func ChunkSpec(x actors.SubmitChunks, chunk uint32, input *eventv1.BlobRef) *eventv1.JobSpec {
	spec := proto.CloneOf(x.Work.Template)
	spec.Input = input
	spec.Pipeline = x.Pipeline
	spec.Stage = x.Stage
	spec.Chunk = chunk
	spec.Tenant = x.Spec.Tenant
	spec.Sampling = Mode(x.Spec)
	spec.Resumption = x.Resumption
	return spec
}

// RecomputationSpec returns the spec of a job that repeats the computation of an original job. That
// may be an edited job, or one of another pipeline whose verdict was reused.
func RecomputationSpec(x actors.RecomputeChunks, r actors.Recomputation, original *eventv1.JobSpec) *eventv1.JobSpec {
	spec := proto.CloneOf(original)
	spec.Pipeline = x.Pipeline
	spec.Stage = x.Stage
	spec.Chunk = r.Chunk
	spec.Priority = x.Work.GetTemplate().GetPriority()
	spec.Labels = x.Work.GetTemplate().GetLabels()
	spec.Title = x.Work.GetTemplate().GetTitle() // The title of a reused job would identify the recomputation.
	spec.Sampling = Mode(x.Spec)
	spec.Recomputation = r.Number
	spec.Barred = r.Barred
	spec.Resumption = 0
	spec.RequestId = ""
	spec.Replaces = ""
	spec.ReplacedRound = 0
	if segment.Chained(spec) {
		spec.Continues = r.Original
	}
	return spec
}
