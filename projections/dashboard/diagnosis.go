package dashboard

import (
	"context"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// failedPageSize is the number of failed chunks that a pipeline's page lists at a time.
const failedPageSize = 20

// diagnosis explains a failed run. Its texts come from a program or a worker.
type diagnosis struct {
	Cause  string
	Stderr string // empty if the viewer may not see content
}

func newDiagnosis(v Viewer, cause, stderr string) diagnosis {
	cause, stderr = v.principal().RedactFailure(cause, stderr)
	return diagnosis{Cause: sanitize(cause), Stderr: sanitizeLines(stderr)}
}

// sanitizeLines is like sanitize, for a program's output of several lines.
func sanitizeLines(text string) string {
	lines := strings.Split(strings.TrimRight(strings.ReplaceAll(text, "\t", "    "), "\n"), "\n")
	for i := range lines {
		lines[i] = sanitize(lines[i])
	}
	return strings.Join(lines, "\n")
}

// diagnosis returns the diagnosis of a dead letter, or nil if it has none.
func (lr logReader) diagnosis(ctx context.Context, v Viewer, j *readmodel.Job) (*diagnosis, error) {
	if j.Reason != eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED {
		return nil, nil
	}
	stream := logread.Optional(lr, actors.JobAddress(j.ID).Stream())
	state, ok, err := foldKnown(stream.Facts(ctx, events.Span{}), job.EntityType.Zero(j.ID), job.Evolve)
	if !ok {
		return nil, err
	}
	found := state.Diagnosis()
	if found == nil {
		return nil, nil
	}
	d := newDiagnosis(v, found.Cause, found.Stderr)
	return &d, nil
}

// failedChunkList is one page of a pipeline's failed chunks.
type failedChunkList struct {
	Total  string // empty if no chunk has failed
	Note   string // why the chunks cannot be listed
	Chunks []failedChunk
	Pager  pager
}

type failedChunk struct {
	diagnosis
	Key    string
	Chunk  string
	Origin string
	Job    cell
	Reason string
}

// failedChunks lists the chunks that have no output because their job failed.
func (pg *pipelinePages) failedChunks(
	ctx context.Context, q *pageRequest, p *readmodel.Pipeline,
) (list failedChunkList) {
	if p.Failed == 0 {
		return list
	}
	list.Total, list.Pager = phrase.Count(int(p.Failed), "chunk"), newPager(q, "")
	if pg.listFailed == nil {
		list.Note = "The dead letters of this pipeline are listed among its jobs."
		return list
	}
	res, err := pg.listFailed(ctx, &operatorv1.ListFailedChunksRequest{
		Id:        p.ID,
		PageSize:  failedPageSize,
		PageToken: q.Query.Get("after"),
	})
	if err != nil {
		pg.logger.Warn("cannot list the failed chunks of a pipeline", "pipeline", p.ID, "error", err)
		list.Note = "The failed chunks could not be listed. See the server log for the cause."
		return list
	}
	list.Pager = newPager(q, res.GetNextPageToken())
	for _, c := range res.GetChunks() {
		row := failedChunk{
			diagnosis: newDiagnosis(q.Viewer, c.Cause, c.Stderr), Key: fmt.Sprintf("%d-%d", c.Stage, c.Chunk),
			Chunk: fmt.Sprintf("Chunk %d of stage %d", c.Chunk, c.Stage+1), Origin: sanitize(c.Origin),
			Job: idCell(c.Job, linkDeadLetter(c.Job)), Reason: phrase.Of(c.Reason),
		}
		if c.Reason == eventv1.DeadLetterReason_DEAD_LETTER_REASON_UNSPECIFIED {
			row.Job.Href = linkJob(c.Job)
			row.Reason = "cancelled"
		}
		list.Chunks = append(list.Chunks, row)
	}
	return list
}
