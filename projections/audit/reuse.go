package audit

import (
	"context"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// verifyReuses checks that each chunk which a pipeline has settled with a reused verdict was granted
// it by that job, and has an output that the job has verified. The replay of the job's own stream
// checks that the job was right to grant it.
func (x *evidenceVerifier) verifyReuses(ctx context.Context, r *events.Record, f *eventv1.JobsSettled) error {
	for _, j := range f.GetJobs() {
		if j.GetReused() == "" {
			continue
		}
		if events.CheckEntityID(j.Reused) != nil {
			x.found.add(r, Reuse, "chunk %d reuses the verdict of an invalid job ID", j.Chunk)
			continue
		}
		dropped, err := x.wasDropped(ctx, r, strings.TrimPrefix(r.Stream, pipelinePrefix), j.Reused)
		if err != nil {
			return err
		}
		if dropped {
			continue
		}
		// A deleted job does not record the referee's correction; see sampleVerifier.verifyCheck.
		granted, verified := false, !j.Verified || j.Checked && j.Corrected
		for fact, err := range x.readFacts(ctx, jobPrefix+j.Reused, 0) {
			if err != nil {
				return err
			}
			switch fact := fact.(type) {
			case *eventv1.TaskVerified:
				verified = verified || proto.Equal(fact.Output, j.Output)
			case *eventv1.VerdictReused:
				granted = granted || fact.Stage == f.Stage && fact.Chunk == j.Chunk && actors.PipelineAddress(fact.Pipeline).Stream() == r.Stream
			}
		}
		switch {
		case !granted:
			x.found.add(r, Reuse, "chunk %d reuses the verdict of job %s, which has not recorded that", j.Chunk, j.Reused)
		case !verified:
			x.found.add(r, Reuse, "chunk %d has an output that job %s has not verified", j.Chunk, j.Reused)
		}
	}
	return nil
}
