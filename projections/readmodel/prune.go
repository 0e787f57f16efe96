package readmodel

import (
	"context"
	"encoding/hex"
	"errors"
	"math"
	"slices"
	"sort"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// pruneStep limits how many more rows a batch prunes than it adds. If a retention limit in Options
// is lowered, the excess rows are thus deleted over many batches.
const pruneStep = 1000

const (
	sumClosed         = `SELECT coalesce(sum(n), 0) FROM counters WHERE what = ? AND scope = '' AND b IN (2, 4, 5)`
	sumEnded          = `SELECT coalesce(sum(n), 0) FROM counters WHERE what = ? AND scope = '' AND a > 1`
	sumKnown          = `SELECT coalesce(sum(n), 0) FROM counters WHERE what = ? AND scope = ''`
	listKinds         = `SELECT DISTINCT a FROM counters WHERE what = ? AND scope = ''`
	oldClosed         = `SELECT seq, id, tenant, pipeline, body FROM jobs WHERE kind = ? AND state = ? AND seq < ? ORDER BY seq LIMIT ?`
	deleteJobs        = `DELETE FROM jobs WHERE seq IN (SELECT value FROM json_each(?))`
	dropFacts         = `DELETE FROM turns WHERE job IN (SELECT value FROM json_each(?))`
	dropAttempts      = `DELETE FROM attempts WHERE job IN (SELECT value FROM json_each(?))`
	oldPipelines      = `SELECT seq, id, tenant FROM pipelines WHERE state = ? ORDER BY seq LIMIT ?`
	deletePipeline    = `DELETE FROM pipelines WHERE seq = ?`
	dropStages        = `DELETE FROM stages WHERE pipeline = ?`
	dropHoles         = `DELETE FROM holes WHERE pipeline = ?`
	dropChunkJobs     = `DELETE FROM chunk_jobs WHERE pipeline = ?`
	oldWorkers        = `SELECT seq, key FROM workers WHERE tier = ? AND state = ? ORDER BY seq LIMIT ?`
	listTiers         = `SELECT a, b FROM counters WHERE what = ? AND scope = '' AND b IN (1, 2)`
	deleteWorker      = `DELETE FROM workers WHERE seq = ?`
	dropSessions      = `DELETE FROM sessions WHERE worker = ?`
	pipelineEndStates = 3
)

// prune deletes the oldest closed jobs, ended pipelines and inactive workers that exceed their
// limits in Options.
func (b *batch) prune(ctx context.Context) error {
	for _, f := range []func(context.Context) error{b.pruneJobs, b.prunePipelines, b.pruneWorkers} {
		if err := f(ctx); err != nil {
			return err
		}
	}
	return nil
}

// excess returns the number of rows to prune so that at most limit remain. The result may be
// negative.
//
// *have caches the current number of rows. If it is negative, it is first loaded with the SQL query
// in sum. excess then adds the batch's changes to the counters that belong to family and for which
// the function counts returns true.
func (b *batch) excess(
	ctx context.Context, have *int64, sum string, family, limit int, counts func(counter) bool,
) (int, error) {
	if limit < 0 {
		return 0, nil
	}
	if *have < 0 {
		if _, err := b.s.w.one(ctx, sum, []any{family}, func(r row) { *have = r.int(0) }); err != nil {
			return 0, err
		}
	}
	added := int64(0)
	for c, n := range b.counts {
		if c.family == family && counts(c) {
			added += n
		}
	}
	*have += added
	return int(min(*have-int64(limit), max(added, 0)+pruneStep)), nil
}

type pruneCandidate struct {
	seq              int64
	id               string
	tenant, pipeline string
	kind, state      int64
	packed           bool
	body             []byte // encoded jobBody
}

// oldest sorts the candidates in order of creation and returns the first n.
func oldest(all []pruneCandidate, n int) []pruneCandidate {
	slices.SortFunc(all, func(a, b pruneCandidate) int { return int(a.seq - b.seq) })
	return all[:min(n, len(all))]
}

func (b *batch) pruneJobs(ctx context.Context) error {
	isClosed := func(c counter) bool { return slices.Contains(closedStates, operatorv1.JobState(c.b)) }
	n, err := b.excess(ctx, &b.s.closedJobs, sumClosed, countJobs, b.s.opts.ClosedJobs, isClosed)
	const atOnce = 16 * jobsPerPackedRow // This limits how many packed rows are decoded in memory at once.
	for ; n > 0 && err == nil; n -= atOnce {
		err = b.pruneOldestJobs(ctx, min(n, atOnce))
	}
	return err
}

func (b *batch) pruneOldestJobs(ctx context.Context, n int) error {
	all, rows, err := b.oldestPacked(ctx, n)
	if err != nil {
		return err
	}
	before := int64(math.MaxInt64)
	if len(all) >= n { // No later job can be among the n oldest.
		before = all[n-1].seq
	}
	kinds := map[int64]bool{}
	err = b.s.w.each(ctx, listKinds, []any{countJobs}, func(r row) error { kinds[r.int(0)] = true; return nil })
	for c := range b.counts {
		if c.family == countJobs {
			kinds[c.a] = true
		}
	}
	for kind := range kinds {
		for _, state := range closedStates {
			if err == nil {
				err = b.s.w.each(ctx, oldClosed, []any{kind, int64(state), before, n}, func(r row) error {
					all = append(all, pruneCandidate{
						seq:      r.int(0),
						id:       r.text(1),
						tenant:   r.text(2),
						pipeline: r.text(3),
						kind:     kind,
						state:    int64(state),
						packed:   false,
						body:     r.blob(4),
					})
					return nil
				})
			}
		}
	}
	if err != nil {
		return err
	}
	all = oldest(all, n)
	for _, r := range rows {
		gone := sort.Search(len(r.jobs), func(i int) bool { return r.jobs[i].seq > all[len(all)-1].seq })
		if gone == 0 {
			break
		}
		if err := b.rewritePackedRow(ctx, r.first, r.jobs, r.jobs[gone:]); err != nil {
			return err
		}
	}
	b.s.closedJobs -= int64(len(all))
	return b.removeJobs(ctx, all)
}

// removeJobs deletes jobs with their attempts and index entries. The caller rewrites the rows of packed ones.
func (b *batch) removeJobs(ctx context.Context, jobs []pruneCandidate) error {
	var unpacked []int64
	for _, o := range jobs {
		if !o.packed {
			unpacked = append(unpacked, o.seq)
		}
		b.counts.moveJob(&job{kind: eventv1.JobKind(o.kind), tenant: o.tenant, pipeline: o.pipeline}, o.state, 0)
		if o.pipeline != "" && o.state == int64(verified) {
			var body jobBody
			decodeBody(&body, o.body)
			b.unindexed = append(b.unindexed, reusable{hash: body.reuseHash, job: o.seq})
		}
		b.s.jobs.drop(o.id)
	}
	if len(unpacked) == 0 {
		return nil
	}
	seqs := jsonArray(unpacked)
	for _, text := range []string{deleteJobs, dropFacts, dropAttempts} {
		if err := b.s.w.run(ctx, text, seqs); err != nil {
			return err
		}
	}
	return nil
}

func (j *packedJob) candidate() pruneCandidate {
	return pruneCandidate{
		seq:      j.seq,
		id:       j.id,
		tenant:   j.tenant,
		pipeline: j.pipeline,
		kind:     int64(j.kind),
		state:    int64(verified),
		packed:   true,
		body:     j.body,
	}
}

type packedRow struct {
	first int64
	jobs  []packedJob
}

// oldestPacked returns the oldest packed rows (see packed.go), enough to hold n jobs if there are
// that many. It also returns their jobs as candidates for pruning.
func (b *batch) oldestPacked(ctx context.Context, n int) (all []pruneCandidate, rows []packedRow, err error) {
	all = make([]pruneCandidate, 0, n+jobsPerPackedRow)
	err = b.s.w.each(ctx, oldestPackedRows, nil, func(r row) error {
		if len(all) >= n {
			return errStopWalk
		}
		jobs, err := decodePackedRow(r.blob(1))
		rows = append(rows, packedRow{first: r.int(0), jobs: jobs})
		for i := range jobs {
			all = append(all, jobs[i].candidate())
		}
		return err
	})
	if errors.Is(err, errStopWalk) {
		err = nil
	}
	return all, rows, err
}

func (b *batch) prunePipelines(ctx context.Context) error {
	hasEnded := func(c counter) bool { return operatorv1.PipelineState(c.a) != running }
	n, err := b.excess(ctx, &b.s.endedPipelines, sumEnded, countPipelines, b.s.opts.ClosedPipelines, hasEnded)
	if n <= 0 || err != nil {
		return err
	}
	var all []pruneCandidate
	for state := int64(running) + 1; state <= int64(running)+pipelineEndStates; state++ {
		err = b.s.w.each(ctx, oldPipelines, []any{state, n}, func(r row) error {
			all = append(all, pruneCandidate{seq: r.int(0), id: r.text(1), tenant: r.text(2), state: state})
			return nil
		})
		if err != nil {
			return err
		}
	}
	for _, o := range oldest(all, n) {
		if err := b.removePipeline(ctx, o); err != nil {
			return err
		}
		b.s.endedPipelines--
	}
	return nil
}

func (b *batch) removePipeline(ctx context.Context, o pruneCandidate) error {
	for _, text := range []string{deletePipeline, dropStages, dropHoles, dropChunkJobs} {
		if err := b.s.w.run(ctx, text, o.seq); err != nil {
			return err
		}
	}
	b.counts.addPipeline(&pipeline{tenant: o.tenant}, o.state, -1)
	b.s.pipelines.drop(o.id)
	return nil
}

func (b *batch) pruneWorkers(ctx context.Context) error {
	every := func(counter) bool { return true }
	n, err := b.excess(ctx, &b.s.workerCount, sumKnown, countWorkers, b.s.opts.Workers, every)
	if n <= 0 || err != nil {
		return err
	}
	var groups [][2]int64 // tier and state of the workers that may be pruned
	err = b.s.w.each(ctx, listTiers, []any{countWorkers}, func(r row) error {
		groups = append(groups, [2]int64{r.int(0), r.int(1)})
		return nil
	})
	for c := range b.counts {
		if g := [2]int64{c.a, c.b}; c.family == countWorkers && (c.b == 1 || c.b == 2) && !slices.Contains(groups, g) {
			groups = append(groups, g)
		}
	}
	var all []pruneCandidate
	for _, g := range groups {
		if err == nil {
			err = b.s.w.each(ctx, oldWorkers, []any{g[0], g[1], n}, func(r row) error {
				all = append(all, pruneCandidate{seq: r.int(0), id: string(r.blob(1)), kind: g[0], state: g[1]})
				return nil
			})
		}
	}
	if err != nil {
		return err
	}
	for _, o := range oldest(all, n) {
		if err := b.removeWorker(ctx, o); err != nil {
			return err
		}
		b.s.workerCount--
	}
	return nil
}

// removeWorker deletes a worker with its sessions. The candidate's ID is the key, and its kind is the tier.
func (b *batch) removeWorker(ctx context.Context, o pruneCandidate) error {
	for _, text := range []string{deleteWorker, dropSessions} {
		if err := b.s.w.run(ctx, text, o.seq); err != nil {
			return err
		}
	}
	b.counts.add(counter{family: countWorkers, scope: "", a: o.kind, b: o.state}, -1)
	b.s.workers.drop(hex.EncodeToString([]byte(o.id)))
	return nil
}
