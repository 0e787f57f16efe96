package operator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ListFailedChunks lists the chunks that have no output because their job failed, with the input
// that each was made from and the reason.
func (a *API) ListFailedChunks(ctx context.Context, req *operatorv1.ListFailedChunksRequest) (*operatorv1.ListFailedChunksResponse, error) {
	c := callerOf(ctx)
	cursor, page, err := openPage(req.PageSize, req.PageToken, "failed chunks", req.Id)
	if err != nil {
		return nil, err
	}
	var fromStage, fromChunk uint32
	if _, err := fmt.Sscan(cmp.Or(page.After, "0 0"), &fromStage, &fromChunk); err != nil {
		return nil, readmodel.ErrPage
	}
	v, err := a.readPipeline(ctx, c, req.Id)
	if err != nil {
		return nil, err
	}
	res, origins := new(operatorv1.ListFailedChunksResponse), newOriginReader(a, v)
	for stage := fromStage; int64(stage) < int64(len(v.failed)); stage, fromChunk = stage+1, 0 {
		holes := slices.Sorted(maps.Keys(v.failed[stage]))
		first, _ := slices.BinarySearch(holes, fromChunk)
		for _, chunk := range holes[first:] {
			if len(res.Chunks) == page.Limit {
				res.NextPageToken = cursor.token(fmt.Sprint(stage, chunk))
				return res, nil
			}
			failed := &operatorv1.FailedChunk{Stage: stage, Chunk: chunk, Job: v.failed[stage][chunk]}
			if failed.InputChunk, failed.Origin, err = origins.of(ctx, stage, chunk); err != nil {
				return nil, err
			}
			if err := a.describeFailure(ctx, c, failed); err != nil {
				return nil, err
			}
			res.Chunks = append(res.Chunks, failed)
		}
	}
	return res, nil
}

// ListFailedChunksForDashboard is ListFailedChunks with an admin's rights, for a caller in this process
// that decides itself what its viewers may see.
func (a *API) ListFailedChunksForDashboard(ctx context.Context, req *operatorv1.ListFailedChunksRequest) (*operatorv1.ListFailedChunksResponse, error) {
	return a.ListFailedChunks(withCaller(ctx, &caller{role: Admin}), req)
}

// describeFailure fills in what the stream of a failed chunk's job says.
func (a *API) describeFailure(ctx context.Context, c *caller, failed *operatorv1.FailedChunk) error {
	s, err := foldEntity(ctx, a, actors.JobAddress(failed.Job), &job.EntityType)
	if err != nil {
		return err
	}
	failed.Reason, failed.Status, failed.FuelLimit = s.DeadLetter.GetReason(), s.DeadLetter.GetStatus(), s.Spec.GetFuelLimit()
	failed.Cause = failureCause(&s)
	if c.hasRole(submitters) {
		failed.Stderr = s.Diagnosis().GetStderr()
	}
	return nil
}

// failureCause says in a few words why a job has no verified output.
func failureCause(s *job.State) string {
	switch d := s.DeadLetter; {
	case s.Phase == job.Cancelled:
		return "the job was cancelled: " + s.Reason
	case d == nil:
		return "the job has been requeued since"
	case d.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL:
		return fmt.Sprintf("out of fuel at the limit of %d", s.Spec.FuelLimit)
	case d.Status == eventv1.ResultStatus_RESULT_STATUS_TRAP:
		return cmp.Or(s.Diagnosis().GetCause(), "the module trapped")
	case d.Status == eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT:
		return cmp.Or(s.Diagnosis().GetCause(), "the output exceeds the job's limit, or lies outside the module's memory")
	case d.Reason == eventv1.DeadLetterReason_DEAD_LETTER_REASON_DELIVERY_EXHAUSTED:
		return "no worker returned a result: " + d.Detail
	default:
		return d.Detail
	}
}

// foldEntity returns the state of an entity. It does not check that the caller may access it.
func foldEntity[S any](ctx context.Context, a *API, at actors.Address, t *actors.EntityType[S]) (S, error) {
	s := t.Zero(at.ID)
	var evolveErr error
	err := a.readFacts(ctx, at.Stream(), events.Span{}, func(f events.Fact, _ events.Record) bool {
		s, evolveErr = t.Evolve(s, f)
		return evolveErr == nil
	})
	return s, cmp.Or(err, evolveErr)
}
