package orchestrator

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/projections/openwork"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// listTimeout is how long a list query waits for the read model to reach the log's head as of the
// request, so that clients can read their own writes. After the timeout the query is answered
// without the newest events.
const listTimeout = 2 * time.Second

// catalogue answers the API's list and count queries from the read model. Admitted modules are
// needed at startup, so they come instead from the projection that startup waits for (package
// openwork).
type catalogue struct{ views *views }

// awaitProjection waits for a projection to reach the log's current head. Reaching listTimeout is
// not an error.
func (c catalogue) awaitProjection(ctx context.Context, projection string) error {
	head, err := c.views.storage.log.Head(ctx)
	if err != nil {
		return err
	}
	deadline, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	if err := c.views.runner.WaitFor(deadline, projection, head); err != nil &&
		(ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded)) {
		return err
	}
	return nil
}

// ready waits up to listTimeout for the read model to catch up with the log. It returns an error if
// the process has no read model, or if the model is new and has not yet processed the events that
// the log held when it was created.
func (c catalogue) ready(ctx context.Context) error {
	if c.views.cfg.lean() {
		return operator.ErrNoFullNode
	}
	if err := c.awaitProjection(ctx, c.views.model.Name()); err != nil {
		return err
	}
	if c.views.model.Partial() {
		return operator.ErrLists
	}
	return nil
}

// micros returns t in microseconds since the Unix epoch, or 0 for the zero time.
func micros(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMicro()
}

// convertRows converts a page of read model rows into API messages.
func convertRows[R, M any](rows []R, next string, err error, message func(R) M) ([]M, string, error) {
	out := make([]M, len(rows))
	for i := range rows {
		out[i] = message(rows[i])
	}
	return out, next, err
}

// Jobs lists jobs.
func (c catalogue) Jobs(ctx context.Context, q readmodel.JobQuery) ([]*operatorv1.JobRow, string, error) {
	if err := c.ready(ctx); err != nil {
		return nil, "", err
	}
	rows, next, err := c.views.model.Jobs(ctx, q)
	return convertRows(rows, next, err, func(j readmodel.JobRow) *operatorv1.JobRow {
		return &operatorv1.JobRow{
			Id:           j.ID,
			State:        j.State,
			Kind:         j.Kind,
			Tenant:       j.Tenant,
			SegmentOf:    j.SegmentOf,
			Pipeline:     j.Pipeline,
			SubmittedUs:  micros(j.Submitted),
			DecidedUs:    micros(j.Decided),
			DeadLetter:   j.Reason,
			Basis:        j.Basis,
			Stage:        j.Stage,
			Chunk:        j.Chunk,
			Module:       j.Module,
			Round:        j.Round,
			Attempts:     j.Attempts,
			Contradicted: j.Contradicted,
		}
	})
}

// Pipelines lists pipelines.
func (c catalogue) Pipelines(ctx context.Context, q readmodel.PipelineQuery) ([]*operatorv1.Pipeline, string, error) {
	if err := c.ready(ctx); err != nil {
		return nil, "", err
	}
	rows, next, err := c.views.model.Pipelines(ctx, q)
	return convertRows(rows, next, err, func(p readmodel.PipelineRow) *operatorv1.Pipeline {
		return &operatorv1.Pipeline{
			Id:          p.ID,
			State:       p.State,
			Name:        p.Name,
			Tenant:      p.Tenant,
			Stage:       p.Stage,
			Stages:      p.Stages,
			Settled:     p.Settled,
			Chunks:      p.Chunks,
			Failed:      p.Failed,
			Reused:      p.Reused,
			SubmittedUs: micros(p.Submitted),
			EndedUs:     micros(p.Ended),
			Detail:      p.Detail,
			OutputBytes: p.OutputBytes,
			Sample:      p.Sample,
			Statement:   p.Statement(),
			Pool:        p.Pool,

			RequestedMaxWrongPerMillion: p.Bound,
		}
	})
}

// DeadLetters lists dead letters.
func (c catalogue) DeadLetters(
	ctx context.Context, q readmodel.DeadLetterQuery,
) ([]*operatorv1.DeadLetter, string, error) {
	if err := c.ready(ctx); err != nil {
		return nil, "", err
	}
	rows, next, err := c.views.model.DeadLetters(ctx, q)
	return convertRows(rows, next, err, func(d readmodel.DeadLetter) *operatorv1.DeadLetter {
		return &operatorv1.DeadLetter{
			Id:       d.Job,
			Reason:   d.Reason,
			Detail:   d.Detail,
			Tenant:   d.Tenant,
			Pipeline: d.Pipeline,
			AtUs:     micros(d.At),
			Round:    d.Round,
			Kind:     d.Kind,
			Module:   d.Module,
			Stage:    d.Stage,
			Chunk:    d.Chunk,
		}
	})
}

// Workers lists workers.
func (c catalogue) Workers(ctx context.Context, q readmodel.WorkerQuery) ([]*operatorv1.Worker, string, error) {
	if err := c.ready(ctx); err != nil {
		return nil, "", err
	}
	rows, next, err := c.views.model.Workers(ctx, q)
	return convertRows(rows, next, err, func(w readmodel.Worker) *operatorv1.Worker {
		return &operatorv1.Worker{
			Key: w.Key, State: string(w.State), Tier: w.Tier, Claim: w.Claim, Proven: w.Proven, Group: w.Group, Record: w.Record,
			LastSeenUs: micros(w.LastSeen), Detail: w.Detail, NameHidden: w.NameHidden,
		}
	})
}

// Modules lists the admitted modules.
func (c catalogue) Modules(ctx context.Context, p readmodel.Page) ([]*eventv1.ModuleAdmitted, string, error) {
	if err := c.awaitProjection(ctx, c.views.global.Name()); err != nil {
		return nil, "", err
	}
	rows, next, err := c.views.global.ListModules(p.After, p.Limit)
	if errors.Is(err, openwork.ErrPage) {
		err = readmodel.ErrPage
	}
	return rows, next, err
}

// CountJobs counts jobs by state.
func (c catalogue) CountJobs(ctx context.Context, q readmodel.JobQuery) (counts []*operatorv1.JobCount, err error) {
	found, err := c.views.model.CountJobs(ctx, q)
	for s := range int32(len(operatorv1.JobState_name)) {
		if n := found[operatorv1.JobState(s)]; n > 0 {
			counts = append(counts, &operatorv1.JobCount{State: operatorv1.JobState(s), Count: uint64(n)})
		}
	}
	return counts, err
}

// CountPipelines counts pipelines by state.
func (c catalogue) CountPipelines(
	ctx context.Context, q readmodel.PipelineQuery,
) (counts []*operatorv1.PipelineCount, err error) {
	found, err := c.views.model.CountPipelines(ctx, q)
	for s := range int32(len(operatorv1.PipelineState_name)) {
		if n := found[operatorv1.PipelineState(s)]; n > 0 {
			counts = append(counts, &operatorv1.PipelineCount{State: operatorv1.PipelineState(s), Count: uint64(n)})
		}
	}
	return counts, err
}

// CountDeadLetters counts dead letters by reason.
func (c catalogue) CountDeadLetters(
	ctx context.Context, q readmodel.DeadLetterQuery,
) (counts []*operatorv1.DeadLetterCount, err error) {
	found, err := c.views.model.CountDeadLetters(ctx, q)
	for r := range int32(len(eventv1.DeadLetterReason_name)) {
		if n := found[eventv1.DeadLetterReason(r)]; n > 0 {
			counts = append(counts, &operatorv1.DeadLetterCount{Reason: eventv1.DeadLetterReason(r), Count: uint64(n)})
		}
	}
	return counts, err
}

// CountWorkers counts workers by tier and state.
func (c catalogue) CountWorkers(
	ctx context.Context, q readmodel.WorkerQuery,
) (counts []*operatorv1.WorkerCount, err error) {
	found, err := c.views.model.CountWorkers(ctx, q)
	for _, n := range found {
		counts = append(counts, &operatorv1.WorkerCount{Tier: n.Tier, State: string(n.State), Count: uint64(n.N)})
	}
	return counts, err
}

// agreedJobs lists the most recent jobs for which the worker returned a result that was not
// contradicted.
func (v *views) agreedJobs(ctx context.Context, worker []byte, limit int) ([]string, error) {
	if v.model == nil {
		return nil, nil
	}
	rows, _, err := v.model.Attempts(ctx, readmodel.AttemptQuery{
		Page: readmodel.Page{Limit: limit}, Worker: worker, Outcomes: []readmodel.Outcome{readmodel.OutcomeReturned},
	})
	var jobs []string
	for _, a := range rows {
		if !a.Contradicted {
			jobs = append(jobs, a.Job)
		}
	}
	return jobs, err
}
