package readmodel

import (
	"context"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

var jobStates = []operatorv1.JobState{open, verified, dead, cancelled, discarded}

const (
	jobColumns = `seq, id, kind, state, tenant, pipeline, module, submitted, decided, contradicted, reason, body`

	// jobRest is the part of a WHERE clause that applies the filters that the chosen index may not
	// cover: ?4 kinds, ?5 tenants, ?6 module, ?7 and ?8 time range.
	jobRest = ` AND (?4 >> kind) & 1 AND (?5 IS NULL OR tenant IN (SELECT value FROM json_each(?5))) AND (?6 IS NULL OR module = ?6)
		AND submitted >= ?7 AND submitted < ?8`
	jobOrder = ` AND seq < ?1 AND seq >= ?2 ORDER BY seq DESC LIMIT ?3`

	walkJobs         = `SELECT seq FROM jobs WHERE 1` + jobRest + jobOrder
	walkJobsState    = `SELECT seq FROM jobs INDEXED BY jobs_state WHERE kind = ?9 AND state = ?10` + jobRest + jobOrder
	walkJobsTenant   = `SELECT seq FROM jobs INDEXED BY jobs_tenant WHERE tenant = ?11 AND kind = ?9 AND state = ?10` + jobRest + jobOrder
	walkJobsModule   = `SELECT seq FROM jobs INDEXED BY jobs_module WHERE module = ?9 AND state = ?10` + jobRest + jobOrder
	walkJobsPipeline = `SELECT seq FROM jobs INDEXED BY jobs_pipeline WHERE pipeline <> '' AND pipeline = ?9 AND state = ?10` + jobRest + jobOrder

	// walkJobsWorker lists each job at its latest dispatch to a worker: ?9 worker, ?10 states, ?11
	// pipeline. The unary plus signs make SQLite search for a later dispatch among the job's
	// attempts instead of among all of the worker's.
	walkJobsWorker = `SELECT a.seq, j.seq FROM attempts a INDEXED BY attempts_worker CROSS JOIN jobs j ON j.seq = a.job
		WHERE a.worker = ?9 AND a.seq < ?1 AND a.seq >= ?2
		AND NOT EXISTS (SELECT 1 FROM attempts b WHERE b.job = a.job AND +b.worker = ?9 AND +b.seq > a.seq)
		AND (?10 >> j.state) & 1 AND (?11 IS NULL OR j.pipeline = ?11)
		AND (?4 >> j.kind) & 1 AND (?5 IS NULL OR j.tenant IN (SELECT value FROM json_each(?5))) AND (?6 IS NULL OR j.module = ?6)
		AND j.submitted >= ?7 AND j.submitted < ?8
		ORDER BY a.seq DESC LIMIT ?3`
	countJobsWorker = `SELECT state, count(*) FROM (SELECT j.state AS state FROM attempts a INDEXED BY attempts_worker CROSS JOIN jobs j ON j.seq = a.job
		WHERE a.worker = ?9 AND a.seq < ?1 AND a.seq >= ?2
		AND NOT EXISTS (SELECT 1 FROM attempts b WHERE b.job = a.job AND +b.worker = ?9 AND +b.seq > a.seq)
		AND (?10 >> j.state) & 1 AND (?11 IS NULL OR j.pipeline = ?11)
		AND (?4 >> j.kind) & 1 AND (?5 IS NULL OR j.tenant IN (SELECT value FROM json_each(?5))) AND (?6 IS NULL OR j.module = ?6)
		AND j.submitted >= ?7 AND j.submitted < ?8
		LIMIT ?3) GROUP BY state`

	fetchJob    = `SELECT ` + jobColumns + ` FROM jobs WHERE seq = ?`
	jobAfter    = `SELECT seq, submitted FROM jobs WHERE seq >= ? ORDER BY seq LIMIT 1`
	jobEnds     = `SELECT coalesce(min(seq), 0), coalesce(max(seq), 0) FROM (SELECT * FROM (SELECT seq FROM jobs ORDER BY seq LIMIT 1) UNION ALL SELECT * FROM (SELECT seq FROM jobs ORDER BY seq DESC LIMIT 1))`
	countTenant = `SELECT a, b, n FROM counters WHERE what = ? AND scope = ?`
)

func (r row) job() JobRow {
	j, _ := r.jobAndBody()
	return j
}

func (r row) jobAndBody() (JobRow, *jobBody) {
	var b jobBody
	decodeBody(&b, r.blob(11))
	j := JobRow{
		ID: r.text(1), Position: events.Position(b.position), Kind: eventv1.JobKind(r.int(2)), State: operatorv1.JobState(r.int(3)),
		Tenant: r.text(4), Pipeline: r.text(5), Stage: b.stage, Chunk: b.chunk, Module: r.blob(6), Priority: b.priority,
		MinTier: b.tier, Submitted: timeOf(r.int(7)), Round: b.round, Wave: b.wave, Slots: b.slots, Returned: b.returned,
		Mismatches: b.mismatches, Attempts: b.attempts, Decided: timeOf(r.int(8)), Basis: b.basis,
		Contradicted: r.u32(9), Reason: eventv1.DeadLetterReason(r.int(10)), Detail: b.detail,
		SegmentOf: b.segmentOf, Progress: b.chunkProgress(),
	}
	if len(b.verdict) > 0 {
		var f eventv1.TaskVerified
		if proto.Unmarshal(b.verdict, &f) == nil {
			j.Checksum = f.GetChecksum()
		}
	}
	return j, &b
}

// clockSlack is the margin by which a time range is widened before it is converted to sequence
// numbers. It allows for clock skew between the processes that submit jobs.
const clockSlack = 5_000_000 // in microseconds

// jobRange converts a time range to a range of sequence numbers. This works because jobs are
// numbered almost in order of submission time.
func jobRange(ctx context.Context, c *conn, from, to int64) (low, high int64, err error) {
	low, high = 0, math.MaxInt64
	if from != math.MinInt64 {
		low, err = seqAtTime(ctx, c, jobEnds, jobAfter, from-clockSlack)
	}
	if to != math.MaxInt64 && err == nil {
		high, err = seqAtTime(ctx, c, jobEnds, jobAfter, to+clockSlack)
	}
	return low, high, err
}

// seqAtTime returns, by binary search, the sequence number just after the last row that is older
// than the time us, in Unix microseconds. The arguments ends and after are SQL queries. The first
// selects the lowest and highest sequence numbers, and the second selects the number and time of
// the first row at or after a given number.
func seqAtTime(ctx context.Context, c *conn, ends, after string, us int64) (int64, error) {
	var a, b int64
	if _, err := c.one(ctx, ends, nil, func(r row) { a, b = r.int(0), r.int(1)+1 }); err != nil {
		return 0, err
	}
	for a < b {
		mid := a + (b-a)/2
		var at int64
		seq := b
		if _, err := c.one(ctx, after, []any{mid}, func(r row) { seq, at = r.int(0), r.int(1) }); err != nil {
			return 0, err
		}
		if seq >= b || at >= us {
			b = mid
		} else {
			a = seq + 1
		}
	}
	return a, nil
}

// A jobSource is an index scan of the jobs in one state, or in all states.
type jobSource struct {
	source
	state operatorv1.JobState // unspecified means all states
}

// sources returns the index scans that together find the query's jobs. The argument before is an
// exclusive upper bound on the sequence numbers in the scans of packed rows; the SQL scans get
// their bounds when they are run. If split is set, each scan covers a single state.
func (q *JobQuery) sources(ctx context.Context, c *conn, split bool, before int64) ([]jobSource, error) {
	from, to := timeRange(q.Since, q.Until)
	rest := []any{mask(q.Kinds), jsonList(q.Tenants), orNone(q.Module), from, to}
	states := distinct(q.States)
	if len(states) == 0 {
		states = jobStates
	}
	var all []jobSource
	add := func(state operatorv1.JobState, text string, lead ...any) {
		args := append(append(make([]any, 0, 8), rest...), lead...)
		all = append(all, jobSource{source{text: text, args: args}, state})
	}
	addPacked := func(kinds []int64, unfiltered bool) error {
		walks, err := q.packedWalks(ctx, c, kinds, unfiltered, before)
		for _, w := range walks {
			all = append(all, jobSource{source{packed: w}, verified})
		}
		return err
	}
	if q.Pipeline == "" && len(q.Module) == 0 && q.Tenants == nil && len(q.States) == 0 && len(q.Kinds) == 0 && !split {
		add(0, walkJobs)
		return all, addPacked(nil, true)
	}
	kinds, err := q.kinds(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, s := range states {
		switch {
		case q.Pipeline != "":
			add(s, walkJobsPipeline, q.Pipeline, int64(s))
		case len(q.Module) > 0:
			add(s, walkJobsModule, q.Module, int64(s))
		case q.Tenants != nil:
			for _, tenant := range distinct(q.Tenants) {
				for _, k := range kinds {
					add(s, walkJobsTenant, k, int64(s), tenant)
				}
			}
		default:
			for _, k := range kinds {
				add(s, walkJobsState, k, int64(s))
			}
		}
	}
	if slices.Contains(states, verified) {
		return all, addPacked(kinds, false)
	}
	return all, nil
}

// kinds returns the job kinds that match the query and exist in the database.
func (q *JobQuery) kinds(ctx context.Context, c *conn) (kinds []int64, err error) {
	m := mask(q.Kinds)
	err = c.each(ctx, listKinds, []any{countJobs}, func(r row) error {
		if k := r.int(0); m>>k&1 != 0 {
			kinds = append(kinds, k)
		}
		return nil
	})
	return kinds, err
}

func (q *JobQuery) check() error {
	return checkFilter(len(q.States), len(q.Kinds), len(q.Tenants))
}

// Jobs returns a page of jobs and the cursor of the next page, which is empty after the last page.
func (m *Model) Jobs(ctx context.Context, q JobQuery) (rows []JobRow, next string, err error) {
	if q.Long != 0 {
		rows, err = m.longChunks(ctx, q)
		return rows, "", err
	}
	order := byte(orderCreated)
	if len(q.Worker) > 0 {
		order = orderDispatched
	}
	before, limit, err := q.parse(order)
	if err == nil {
		err = q.check()
	}
	if err != nil {
		return nil, "", err
	}
	err = m.read(ctx, func(c *conn) error {
		var seqs []int64
		if order == orderDispatched {
			seqs, next, err = q.pageByDispatch(ctx, c, before, limit)
		} else {
			seqs, next, err = q.pageBySubmission(ctx, c, before, limit)
		}
		if err == nil {
			rows, err = fetchJobs(ctx, c, seqs)
		}
		return err
	})
	return rows, next, err
}

// fetchJobs returns the jobs with the given sequence numbers. It takes those in packed rows from
// c.listed, where the scan left them, and reads the others from the jobs table.
func fetchJobs(ctx context.Context, c *conn, seqs []int64) ([]JobRow, error) {
	rows := make([]JobRow, 0, len(seqs))
	for _, seq := range seqs {
		if j := c.listed[seq]; j != nil {
			rows = append(rows, j.row().job())
			continue
		}
		if _, err := c.one(ctx, fetchJob, []any{seq}, func(r row) { rows = append(rows, r.job()) }); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

func (q *JobQuery) pageBySubmission(ctx context.Context, c *conn, before int64, limit int) ([]int64, string, error) {
	all, err := q.sources(ctx, c, false, before)
	if err != nil {
		return nil, "", err
	}
	from, to := timeRange(q.Since, q.Until)
	low, high, err := jobRange(ctx, c, from, to)
	if err != nil {
		return nil, "", err
	}
	walks := make([]source, len(all))
	for i := range all {
		walks[i] = all[i].source
	}
	return newest(ctx, c, orderCreated, min(before, high), low, limit, walks)
}

func (q *JobQuery) workerArgs(before int64, limit int) []any {
	from, to := timeRange(q.Since, q.Until)
	var pipeline any
	if q.Pipeline != "" {
		pipeline = q.Pipeline
	}
	return []any{before, 0, limit, mask(q.Kinds), jsonList(q.Tenants), orNone(q.Module), from, to, q.Worker, mask(q.States), pipeline}
}

func (q *JobQuery) pageByDispatch(ctx context.Context, c *conn, before int64, limit int) (jobs []int64, next string, err error) {
	type dispatch struct{ n, job int64 }
	var all []dispatch
	err = c.each(ctx, walkJobsWorker, q.workerArgs(before, limit+1), func(r row) error {
		all = append(all, dispatch{r.int(0), r.int(1)})
		return nil
	})
	if err != nil {
		return nil, "", err
	}
	found, err := c.walkPacked(ctx, q.packedWorkerWalk(before), 0, limit+1)
	c.listed = make(map[int64]*packedJob, len(found))
	for _, x := range found {
		all = append(all, dispatch{x.n, x.job.seq})
		c.listed[x.job.seq] = x.job
	}
	slices.SortFunc(all, func(a, b dispatch) int { return int(min(max(b.n-a.n, -1), 1)) })
	if len(all) > limit {
		all = all[:limit]
		next = cursorOf(orderDispatched, all[limit-1].n)
	}
	for _, h := range all {
		jobs = append(jobs, h.job)
	}
	return jobs, next, err
}

// CountJobs returns the number of jobs that match the query, by state. See CountLimit.
func (m *Model) CountJobs(ctx context.Context, q JobQuery) (map[operatorv1.JobState]int64, error) {
	if err := q.check(); err != nil {
		return nil, err
	}
	counts := map[operatorv1.JobState]int64{}
	err := m.read(ctx, func(c *conn) error {
		plain := len(q.Module) == 0 && len(q.Worker) == 0 && q.Since.IsZero() && q.Until.IsZero()
		switch {
		case len(q.Worker) > 0:
			left := int64(CountLimit)
			err := c.each(ctx, countJobsWorker, q.workerArgs(math.MaxInt64, CountLimit), func(r row) error {
				counts[operatorv1.JobState(r.int(0))] = r.int(1)
				left -= r.int(1)
				return nil
			})
			if err != nil || left <= 0 {
				return err
			}
			n, err := c.countPacked(ctx, q.packedWorkerWalk(math.MaxInt64), 0, left)
			if n > 0 {
				counts[verified] += n
			}
			return err
		case plain && (q.Pipeline == "" || q.Tenants == nil && len(q.Kinds) == 0):
			return q.readCounters(ctx, c, counts)
		}
		return q.countRows(ctx, c, counts)
	})
	return counts, err
}

func (q *JobQuery) readCounters(ctx context.Context, c *conn, counts map[operatorv1.JobState]int64) error {
	family, scopes := countJobs, []string{""}
	switch {
	case q.Pipeline != "":
		family, scopes = countPipelineJobs, []string{q.Pipeline}
	case q.Tenants != nil:
		family, scopes = countTenantJobs, q.Tenants
	}
	kinds, states := mask(q.Kinds), mask(q.States)
	for _, scope := range distinct(scopes) {
		err := c.each(ctx, countTenant, []any{family, scope}, func(r row) error {
			if kinds>>r.int(0)&1 != 0 && states>>r.int(1)&1 != 0 {
				counts[operatorv1.JobState(r.int(1))] += r.int(2)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (q *JobQuery) countRows(ctx context.Context, c *conn, counts map[operatorv1.JobState]int64) error {
	all, err := q.sources(ctx, c, true, math.MaxInt64)
	if err != nil {
		return err
	}
	from, to := timeRange(q.Since, q.Until)
	low, high, err := jobRange(ctx, c, from, to)
	if err != nil {
		return err
	}
	for _, s := range all {
		left := CountLimit - counts[s.state]
		if left <= 0 {
			continue
		}
		if s.packed != nil {
			n, err := c.countPacked(ctx, s.packed, low, left)
			if err != nil {
				return err
			}
			if n > 0 {
				counts[s.state] += n
			}
			continue
		}
		args := append([]any{high, low, left}, s.args...)
		_, err := c.one(ctx, counting(s.text), args, func(r row) {
			if n := r.int(0); n > 0 {
				counts[s.state] += n
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// counting returns a query that counts the rows of a scan.
func counting(text string) string { return "SELECT count(*) FROM (" + text + ")" }
