package operatortest

import (
	"cmp"
	"context"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Catalogue implements operator.Catalogue by reading the whole log for each query. Its cursors are
// row ids.
type Catalogue struct{ Log events.Log }

func (c Catalogue) each(ctx context.Context, prefix string, do func(id string, f events.Fact, atUs int64)) error {
	for r, err := range c.Log.ReadAll(ctx, 0, events.Filter{Streams: []string{prefix}}) {
		if err != nil {
			return err
		}
		f, err := events.Decode(r)
		if err != nil {
			return err
		}
		do(strings.TrimPrefix(r.Stream, prefix), f, r.Time.UnixMicro())
	}
	return nil
}

// pageOf returns one page of the rows that pass the filter, sorted by id.
func pageOf[T any](rows map[string]T, page readmodel.Page, pass func(T) bool) (out []T, next string, err error) {
	for _, id := range slices.Sorted(maps.Keys(rows)) {
		if cmp.Compare(id, page.After) <= 0 || !pass(rows[id]) {
			continue
		}
		if len(out) == page.Limit {
			return out, next, nil
		}
		out, next = append(out, rows[id]), id
	}
	return out, "", nil
}

func matchesFilter[T comparable](some []T, one T) bool {
	return len(some) == 0 || slices.Contains(some, one)
}

// Jobs lists jobs by id.
func (c Catalogue) Jobs(ctx context.Context, q readmodel.JobQuery) ([]*operatorv1.JobRow, string, error) {
	rows := map[string]*operatorv1.JobRow{}
	progress := map[string]*operatorv1.ChunkProgress{}
	err := c.each(ctx, "job-", func(id string, f events.Fact, at int64) {
		longchunk.Apply(progress[id], f)
		switch f := f.(type) {
		case *eventv1.JobSubmitted:
			rows[id] = &operatorv1.JobRow{
				Id: id, State: operatorv1.JobState_JOB_STATE_OPEN, Kind: f.Spec.Kind, Tenant: f.Spec.Tenant,
				Pipeline: f.Spec.Pipeline, SubmittedUs: at,
			}
			if f.Spec.Segment != nil {
				rows[id].Pipeline = ""
				rows[id].SegmentOf = f.Spec.Segment.Job
			}
			progress[id] = longchunk.Start(id, f.Spec)
		case *eventv1.TaskVerified:
			rows[id].State, rows[id].DecidedUs, rows[id].Basis = operatorv1.JobState_JOB_STATE_VERIFIED, at, f.Basis
		case *eventv1.JobDeadLettered:
			rows[id].State, rows[id].DecidedUs, rows[id].DeadLetter = operatorv1.JobState_JOB_STATE_DEAD_LETTERED, at, f.Reason
		case *eventv1.JobRequeued:
			rows[id].State = operatorv1.JobState_JOB_STATE_OPEN
		case *eventv1.JobDiscarded:
			rows[id].State = operatorv1.JobState_JOB_STATE_DISCARDED
		case *eventv1.JobCancelled:
			rows[id].State = operatorv1.JobState_JOB_STATE_CANCELLED
		}
	})
	if err != nil {
		return nil, "", err
	}
	return pageOf(rows, q.Page, func(r *operatorv1.JobRow) bool {
		advanced := r.State == operatorv1.JobState_JOB_STATE_OPEN && progress[r.Id].GetSegments() > 0
		if q.Long == readmodel.Advanced && !advanced || q.Long == readmodel.Warned && progress[r.Id].GetWarning() == "" {
			return false
		}
		return matchesFilter(q.States, r.State) && matchesFilter(q.Kinds, r.Kind) &&
			(q.Pipeline == "" || r.Pipeline == q.Pipeline) && matchesFilter(q.Tenants, r.Tenant)
	})
}

// DeadLetters lists dead letters by the ids of their jobs.
func (c Catalogue) DeadLetters(ctx context.Context, q readmodel.DeadLetterQuery) ([]*operatorv1.DeadLetter, string, error) {
	jobs, rows := map[string]*eventv1.JobSubmitted{}, map[string]*operatorv1.DeadLetter{}
	err := c.each(ctx, "job-", func(id string, f events.Fact, at int64) {
		switch f := f.(type) {
		case *eventv1.JobSubmitted:
			jobs[id] = f
		case *eventv1.JobDeadLettered:
			spec := jobs[id].Spec
			rows[id] = &operatorv1.DeadLetter{
				Id: id, Reason: f.Reason, Tenant: spec.Tenant, Pipeline: spec.Pipeline, AtUs: at, Round: 1, Kind: spec.Kind, Module: spec.Module,
				Stage: spec.Stage, Chunk: spec.Chunk,
			}
		case *eventv1.JobRequeued, *eventv1.JobDiscarded, *eventv1.JobCancelled:
			delete(rows, id)
		}
	})
	if err != nil {
		return nil, "", err
	}
	return pageOf(rows, q.Page, func(d *operatorv1.DeadLetter) bool {
		return matchesFilter(q.Reasons, d.Reason) && matchesFilter(q.Tenants, d.Tenant) &&
			(q.Pipeline == "" || d.Pipeline == q.Pipeline) && matchesFilter(q.Kinds, d.Kind) &&
			(len(q.Module) == 0 || slices.Equal(d.Module, q.Module)) && !time.UnixMicro(d.AtUs).Before(q.Since) &&
			(q.Until.IsZero() || time.UnixMicro(d.AtUs).Before(q.Until))
	})
}

// Pipelines lists pipelines by id.
func (c Catalogue) Pipelines(ctx context.Context, q readmodel.PipelineQuery) ([]*operatorv1.Pipeline, string, error) {
	rows := map[string]*operatorv1.Pipeline{}
	err := c.each(ctx, "pipeline-", func(id string, f events.Fact, at int64) {
		switch f := f.(type) {
		case *eventv1.PipelineSubmitted:
			rows[id] = &operatorv1.Pipeline{
				Id: id, State: operatorv1.PipelineState_PIPELINE_STATE_RUNNING, Name: f.Spec.Name, Tenant: f.Spec.Tenant,
				Stages: uint32(len(f.Spec.Stages)), Chunks: f.Spec.Chunks, SubmittedUs: at,
			}
		case *eventv1.PipelineCompleted:
			rows[id].State = operatorv1.PipelineState_PIPELINE_STATE_COMPLETED
		case *eventv1.PipelineFailed:
			rows[id].State = operatorv1.PipelineState_PIPELINE_STATE_FAILED
		case *eventv1.PipelineCancelled:
			rows[id].State = operatorv1.PipelineState_PIPELINE_STATE_CANCELLED
		}
	})
	if err != nil {
		return nil, "", err
	}
	return pageOf(rows, q.Page, func(r *operatorv1.Pipeline) bool {
		return matchesFilter(q.States, r.State) && matchesFilter(q.Tenants, r.Tenant)
	})
}

// Workers lists workers by key.
func (c Catalogue) Workers(ctx context.Context, q readmodel.WorkerQuery) ([]*operatorv1.Worker, string, error) {
	rows := map[string]*operatorv1.Worker{}
	err := c.each(ctx, "worker-", func(id string, f events.Fact, at int64) {
		switch f := f.(type) {
		case *eventv1.WorkerRegistered:
			rows[id] = &operatorv1.Worker{Key: f.Key, State: "connected", LastSeenUs: at}
		case *eventv1.WorkerDrained:
			rows[id].State = "draining"
		case *eventv1.WorkerBanned:
			rows[id].State = "banned"
		case *eventv1.WorkerReinstated:
			rows[id].State = "connected"
		}
	})
	if err != nil {
		return nil, "", err
	}
	return pageOf(rows, q.Page, func(r *operatorv1.Worker) bool {
		return matchesFilter(q.States, readmodel.WorkerState(r.State)) && matchesFilter(q.Tiers, r.Tier)
	})
}

// Modules lists admitted modules by name.
func (c Catalogue) Modules(ctx context.Context, page readmodel.Page) ([]*eventv1.ModuleAdmitted, string, error) {
	rows := map[string]*eventv1.ModuleAdmitted{}
	err := c.each(ctx, "module-", func(_ string, f events.Fact, _ int64) {
		if m, ok := f.(*eventv1.ModuleAdmitted); ok {
			rows[hex.EncodeToString(m.Name)] = m
		}
	})
	if err != nil {
		return nil, "", err
	}
	return pageOf(rows, page, func(*eventv1.ModuleAdmitted) bool { return true })
}
