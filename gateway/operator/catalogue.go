package operator

import (
	"context"
	"errors"

	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ErrLists reports that the read model is being rebuilt, so that a list would be incomplete.
var ErrLists = errors.New("the lists are being rebuilt: try again later")

// Catalogue answers list queries from the read model.
//
// Each list has a fixed order and contains only rows that match the query. next is the cursor for
// the following page, or empty on the last page, and MUST lie after the cursor in the query. A
// malformed cursor yields readmodel.ErrPage. Results SHOULD reflect all events appended before the
// query. A catalogue that cannot return complete results MUST return ErrLists.
type Catalogue interface {
	Jobs(ctx context.Context, q readmodel.JobQuery) (rows []*operatorv1.JobRow, next string, err error)
	Pipelines(ctx context.Context, q readmodel.PipelineQuery) (rows []*operatorv1.Pipeline, next string, err error)
	DeadLetters(ctx context.Context, q readmodel.DeadLetterQuery) (rows []*operatorv1.DeadLetter, next string, err error)
	Workers(ctx context.Context, q readmodel.WorkerQuery) (rows []*operatorv1.Worker, next string, err error)
	Modules(ctx context.Context, page readmodel.Page) (rows []*eventv1.ModuleAdmitted, next string, err error)
}

// Counts returns the total number of rows that match a query, over all pages.
type Counts interface {
	CountJobs(ctx context.Context, q readmodel.JobQuery) ([]*operatorv1.JobCount, error)
	CountPipelines(ctx context.Context, q readmodel.PipelineQuery) ([]*operatorv1.PipelineCount, error)
	CountDeadLetters(ctx context.Context, q readmodel.DeadLetterQuery) ([]*operatorv1.DeadLetterCount, error)
	CountWorkers(ctx context.Context, q readmodel.WorkerQuery) ([]*operatorv1.WorkerCount, error)
}
