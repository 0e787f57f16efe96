package readmodel

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	workeractor "github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// The fact HorizonMoved lists streams that the log no longer has. Their rows are deleted like pruned ones.
// Each of these streams may begin again, so the fact ends its batch: the records after it are folded
// only when the rows are gone. See store.transact.

var horizonStream = actors.HorizonAddress.Stream()

// These statements take a JSON array.
const (
	jobsByIDs = `SELECT j.seq, j.id, j.tenant, j.pipeline, j.kind, j.state, j.reason, j.body
		FROM json_each(?) k CROSS JOIN jobs j ON j.id = k.value`
	packedRowsByPrefixes = `SELECT DISTINCT m.first
		FROM json_each(?) k CROSS JOIN shelf_marks m ON m.list = ? AND m.value = CAST(k.value AS BLOB)`
)

const (
	pipelineToDrop = `SELECT seq, tenant, state FROM pipelines WHERE id = ?`
	workerToDrop   = `SELECT seq, tier, state FROM workers WHERE key = ?`
)

// jsonArray encodes the argument of json_each.
func jsonArray[T string | int64](values []T) string {
	data, _ := json.Marshal(values) // Strings and numbers always encode.
	return string(data)
}

// noteEarlierDrops makes the first batch of a database record whether the log already lacks events.
func (b *batch) noteEarlierDrops() {
	base, err := logread.Horizon(b.ctx, b.s.log)
	if err != nil {
		b.fail(err)
	}
	b.counts.add(counter{family: countTotals, a: totalIncompleteBefore}, base.GetBeforeUs())
}

// deleteDropped deletes the rows of the streams that the batch's last record has dropped.
func (b *batch) deleteDropped(ctx context.Context) error {
	if b.moved == nil {
		return nil
	}
	if err := b.dropJobs(ctx, b.moved.Jobs); err != nil {
		return err
	}
	for _, stream := range b.moved.Streams {
		var err error
		switch entityType, id, _ := strings.Cut(stream, "-"); entityType {
		case actors.PipelineType:
			err = b.dropPipeline(ctx, id)
		case actors.WorkerType:
			err = b.dropWorker(ctx, id)
		}
		if err != nil {
			return err
		}
	}
	return b.s.w.shrink(ctx)
}

// maxShrinkPages limits the pages that one transaction moves, and so its share of the write-ahead log. A drop frees fewer.
const maxShrinkPages = 4096

// shrink returns free pages to the file system if they are most of the file. Fewer are left for new rows.
func (c *conn) shrink(ctx context.Context) error {
	var free, all int64
	const counts = "SELECT freelist_count, page_count FROM pragma_freelist_count, pragma_page_count"
	_, err := c.one(ctx, counts, nil, func(r row) { free, all = r.int(0), r.int(1) })
	if err != nil || free <= all/2 {
		return err
	}
	return c.each(ctx, fmt.Sprintf("PRAGMA incremental_vacuum(%d)", maxShrinkPages), nil, func(row) error { return nil })
}

// dropJobs deletes the jobs with the given IDs, unless they are pruned already.
func (b *batch) dropJobs(ctx context.Context, ids []string) error {
	if len(ids) == 0 {
		return nil
	}
	others := make(map[string]bool, len(ids))
	for _, id := range ids {
		others[id] = true
	}
	var found []pruneCandidate
	err := b.s.w.each(ctx, jobsByIDs, []any{jsonArray(ids)}, func(r row) error {
		found = append(found, pruneCandidate{
			seq: r.int(0), id: r.text(1), tenant: r.text(2), pipeline: r.text(3), kind: r.int(4), state: r.int(5), body: r.blob(7),
		})
		if operatorv1.JobState(r.int(5)) == dead {
			b.counts.addDead(&job{tenant: r.text(2)}, r.int(6), -1)
		}
		delete(others, r.text(1))
		return nil
	})
	if err == nil {
		err = b.removeJobs(ctx, found)
	}
	if err != nil || len(others) == 0 {
		return err
	}
	return b.dropPackedJobs(ctx, others)
}

// dropPackedJobs rewrites each packed row that has any of the jobs once.
func (b *batch) dropPackedJobs(ctx context.Context, ids map[string]bool) error {
	if err := b.writeMarks(ctx); err != nil { // The search must find the rows of this batch too.
		return err
	}
	prefixes := make([]string, 0, len(ids))
	for id := range ids {
		prefixes = append(prefixes, idPrefix(id))
	}
	slices.Sort(prefixes)
	var rows []int64
	err := b.s.w.each(ctx, packedRowsByPrefixes, []any{jsonArray(slices.Compact(prefixes)), markIDPrefix}, func(r row) error {
		rows = append(rows, r.int(0))
		return nil
	})
	if err != nil {
		return err
	}
	slices.Sort(rows)
	for _, first := range rows {
		if err := b.dropFromPackedRow(ctx, first, ids); err != nil {
			return err
		}
	}
	return nil
}

func (b *batch) dropFromPackedRow(ctx context.Context, first int64, ids map[string]bool) error {
	var data []byte
	if _, err := b.s.w.one(ctx, packedRowOfSeq, []any{first}, func(r row) {
		first, data = r.int(0), r.blob(1)
	}); err != nil {
		return err
	}
	jobs, err := decodePackedRow(data)
	if err != nil {
		return err
	}
	var dropped []pruneCandidate
	var remaining []packedJob
	for i := range jobs {
		if ids[jobs[i].id] {
			dropped = append(dropped, jobs[i].candidate())
		} else {
			remaining = append(remaining, jobs[i])
		}
	}
	if len(dropped) == 0 { // Another job has the same prefix.
		return nil
	}
	if err := b.rewritePackedRow(ctx, first, jobs, remaining); err != nil {
		return err
	}
	return b.removeJobs(ctx, dropped)
}

func (b *batch) dropPipeline(ctx context.Context, id string) error {
	var p pruneCandidate
	found, err := b.s.w.one(ctx, pipelineToDrop, []any{id}, func(r row) {
		p = pruneCandidate{seq: r.int(0), id: id, tenant: r.text(1), state: r.int(2)}
	})
	if err != nil || !found {
		return err
	}
	return b.removePipeline(ctx, p)
}

func (b *batch) dropWorker(ctx context.Context, id string) error {
	key, err := hex.DecodeString(id)
	if err != nil {
		return nil // No row has such a key.
	}
	var w pruneCandidate
	found, err := b.s.w.one(ctx, workerToDrop, []any{key}, func(r row) {
		w = pruneCandidate{seq: r.int(0), id: string(key), kind: r.int(1), state: r.int(2)}
	})
	if err != nil || !found {
		return err
	}
	return b.removeWorker(ctx, w)
}

// restoreWorker fills the row of a worker whose earlier facts are unknown.
func (b *batch) restoreWorker(w *worker, f *eventv1.WorkerSnapshotTaken) {
	for _, fact := range workeractor.SnapshotFacts(f) {
		w.evolve(fact)
	}
	w.flags |= flagTruncated
	if f.Connected {
		b.beginSession(w, f.Session)
	}
}
