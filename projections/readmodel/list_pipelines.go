package readmodel

import (
	"context"
	"crypto/ed25519"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	pipelineColumns = `p.seq, p.id, p.position, p.state, p.name, p.tenant, p.stage, p.stages, p.submitted, p.ended, p.detail, p.by_whom,
		p.output_bytes, coalesce(s.chunks, 0), coalesce(s.settled, 0), (SELECT coalesce(sum(failed), 0) FROM stages WHERE pipeline = p.seq), coalesce(s.failed, 0), coalesce(s.started, 0),
		(SELECT coalesce(sum(reused), 0) FROM stages WHERE pipeline = p.seq), p.resumptions, p.more_chunks, p.tainted, p.report,
		p.begun`
	pipelineFrom = ` FROM pipelines p LEFT JOIN stages s ON s.pipeline = p.seq AND s.stage = p.stage `
	pipelineRest = ` AND submitted >= ?4 AND submitted < ?5 AND seq < ?1 AND seq >= ?2 ORDER BY seq DESC LIMIT ?3`

	walkPipelines       = `SELECT seq FROM pipelines WHERE 1` + pipelineRest
	walkPipelinesState  = `SELECT seq FROM pipelines INDEXED BY pipelines_state WHERE state = ?6` + pipelineRest
	walkPipelinesTenant = `SELECT seq FROM pipelines INDEXED BY pipelines_tenant WHERE tenant = ?7 AND state = ?6` + pipelineRest
	fetchPipeline       = `SELECT ` + pipelineColumns + pipelineFrom + `WHERE p.seq = ?`
	pipelineByID        = `SELECT ` + pipelineColumns + `, p.caught` + pipelineFrom + `WHERE p.id = ?`
)

var pipelineStates = []operatorv1.PipelineState{
	operatorv1.PipelineState_PIPELINE_STATE_RUNNING, operatorv1.PipelineState_PIPELINE_STATE_COMPLETED,
	operatorv1.PipelineState_PIPELINE_STATE_FAILED, operatorv1.PipelineState_PIPELINE_STATE_CANCELLED,
}

// pipelineSpec returns the spec in a row of pipelineColumns, which is empty if it cannot be decoded.
func (r row) pipelineSpec() *eventv1.PipelineSpec {
	var f eventv1.PipelineSubmitted
	if proto.Unmarshal(r.blob(23), &f) != nil || f.Spec == nil {
		return new(eventv1.PipelineSpec)
	}
	return f.Spec
}

func (r row) pipeline() PipelineRow {
	spec := r.pipelineSpec()
	var title string
	if len(spec.Stages) > 0 {
		title = spec.Stages[0].GetTemplate().GetTitle()
	}
	return PipelineRow{
		ID: r.text(1), Position: events.Position(r.int(2)), State: operatorv1.PipelineState(r.int(3)), Name: r.text(4), Tenant: r.text(5),
		Stage: r.u32(6), Stages: r.u32(7), Submitted: timeOf(r.int(8)), Ended: timeOf(r.int(9)), Detail: r.text(10), By: r.text(11),
		OutputBytes: uint64(r.int(12)), Chunks: r.u32(13), Settled: r.u32(14), Failed: r.u32(15), StageFailed: r.u32(16), StageStarted: timeOf(r.int(17)),
		Reused: r.u32(18), Resumptions: r.u32(19), MoreChunks: r.int(20) != 0, Tainted: r.int(21) != 0,
		Sample: shownReport(r.blob(22), operatorv1.PipelineState(r.int(3))),
		Pool:   spec.Pool,
		Title:  title,
		Bound:  spec.GetSample().GetMaxWrongPerMillion(),
	}
}

// A pipelineSource is an index scan of the pipelines in one state, or in all states.
type pipelineSource struct {
	source
	state operatorv1.PipelineState
}

func (q *PipelineQuery) sources(split bool) (all []pipelineSource) {
	from, to := timeRange(q.Since, q.Until)
	if len(q.States) == 0 && q.Tenants == nil && !split {
		return []pipelineSource{{source{text: walkPipelines, args: []any{from, to}}, 0}}
	}
	states := distinct(q.States)
	if len(states) == 0 {
		states = pipelineStates
	}
	for _, s := range states {
		if q.Tenants == nil {
			all = append(all, pipelineSource{source{text: walkPipelinesState, args: []any{from, to, int64(s)}}, s})
		}
		for _, tenant := range distinct(q.Tenants) {
			all = append(all, pipelineSource{source{text: walkPipelinesTenant, args: []any{from, to, int64(s), tenant}}, s})
		}
	}
	return all
}

// Pipelines returns a page of pipelines and the cursor of the next page, which is empty after the
// last page.
func (m *Model) Pipelines(ctx context.Context, q PipelineQuery) (rows []PipelineRow, next string, err error) {
	before, limit, err := q.parse(orderCreated)
	if err == nil {
		err = checkFilter(len(q.States), len(q.Tenants))
	}
	if err != nil {
		return nil, "", err
	}
	err = m.read(ctx, func(c *conn) error {
		var walks []source
		for _, s := range q.sources(false) {
			walks = append(walks, s.source)
		}
		var seqs []int64
		if seqs, next, err = newest(ctx, c, orderCreated, before, 0, limit, walks); err == nil {
			rows, err = fetch(ctx, c, fetchPipeline, seqs, row.pipeline)
		}
		return err
	})
	return rows, next, err
}

// CountPipelines returns the number of pipelines that match the query, by state. See CountLimit.
func (m *Model) CountPipelines(ctx context.Context, q PipelineQuery) (map[operatorv1.PipelineState]int64, error) {
	if err := checkFilter(len(q.States), len(q.Tenants)); err != nil {
		return nil, err
	}
	counts := map[operatorv1.PipelineState]int64{}
	err := m.read(ctx, func(c *conn) error {
		if !q.Since.IsZero() || !q.Until.IsZero() {
			for _, s := range q.sources(true) {
				if err := countInto(ctx, c, counts, s.state, 0, s.source); err != nil {
					return err
				}
			}
			return nil
		}
		family, scopes, states := countPipelines, []string{""}, mask(q.States)
		if q.Tenants != nil {
			family, scopes = countTenantPipelines, distinct(q.Tenants)
		}
		for _, scope := range scopes {
			err := c.each(ctx, countTenant, []any{family, scope}, func(r row) error {
				if states>>r.int(0)&1 != 0 {
					counts[operatorv1.PipelineState(r.int(0))] += r.int(2)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	return counts, err
}

// countInto adds the number of rows of a scan to counts[key], up to a total of CountLimit.
func countInto[K comparable](ctx context.Context, c *conn, counts map[K]int64, key K, from int64, s source) error {
	left := CountLimit - counts[key]
	if left <= 0 {
		return nil
	}
	_, err := c.one(ctx, counting(s.text), append([]any{int64(maxCursor), from, left}, s.args...), func(r row) {
		if n := r.int(0); n > 0 {
			counts[key] += n
		}
	})
	return err
}

// Pipeline returns the pipeline with the given ID, or ErrNotFound.
func (m *Model) Pipeline(ctx context.Context, id string) (*Pipeline, error) {
	p := new(Pipeline)
	started := map[uint32]Stage{}
	err := m.read(ctx, func(c *conn) error {
		var seq int64
		found, err := c.one(ctx, pipelineByID, []any{id}, func(r row) {
			seq, p.PipelineRow = r.int(0), r.pipeline()
			p.Caught = slices.Collect(slices.Chunk(r.blob(24), ed25519.PublicKeySize))
			p.Spec = r.pipelineSpec()
		})
		if err == nil && !found {
			err = ErrNotFound
		}
		if err != nil {
			return err
		}
		return c.each(ctx, loadStages, []any{seq}, func(r row) error {
			started[r.u32(0)] = r.stage()
			return nil
		})
	})
	if err != nil {
		return nil, err
	}
	for specs := p.Spec.GetStages(); len(specs) > 0; {
		n := uint32(len(p.Progress))
		s := started[n]
		s.Stage, s.Spec, s.Name, s.Module = n, specs[0], specs[0].GetName(), specs[0].GetTemplate().GetModule()
		p.Progress = append(p.Progress, s)
		if !s.Repeats {
			specs = specs[1:]
		}
	}
	return p, nil
}

// stage returns the progress in a row of loadStages.
func (r row) stage() (s Stage) {
	s.Resumption = r.u32(10)
	s.Reused, s.Repeats = r.u32(8), r.int(9) != 0
	s.Chunks, s.Settled, s.Failed = r.u32(1), r.u32(2), r.u32(3)
	s.Started, s.Completed = timeOf(r.int(4)), timeOf(r.int(5))
	if sum := r.blob(6); len(sum) > 0 {
		s.Manifest = &eventv1.BlobRef{Sha256: sum, Size: uint64(r.int(7))}
	}
	return s
}
