package readmodel

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// These scans select the packed rows whose column "first" is in [?2, ?1), newest first.
	walkPackedRows = `SELECT first, most, data FROM shelf WHERE first < ?1 AND first >= ?2 ORDER BY first DESC`
	walkMarkedRows = `SELECT s.first, s.most, s.data FROM shelf_marks k CROSS JOIN shelf s ON s.first = k.first
		WHERE k.list = ?3 AND k.value = ?4 AND k.first < ?1 AND k.first >= ?2 ORDER BY k.first DESC`
	packedRowAfter = `SELECT first, at FROM shelf WHERE first >= ? ORDER BY first LIMIT 1`
	packedRowEnds  = `SELECT coalesce(min(first), 0), coalesce(max(first), 0) FROM (SELECT * FROM (SELECT first FROM shelf ORDER BY first LIMIT 1) UNION ALL SELECT * FROM (SELECT first FROM shelf ORDER BY first DESC LIMIT 1))`
)

// cachedPackedRows is the number of decoded packed rows that one query caches.
const cachedPackedRows = 32

// decodeCached returns the jobs of a packed row and caches them for the rest of the query.
func (c *conn) decodeCached(first int64, data []byte) ([]packedJob, error) {
	if jobs := c.packedRows[first]; jobs != nil {
		return jobs, nil
	}
	jobs, err := decodePackedRow(data)
	if err != nil {
		return nil, err
	}
	if c.packedRows == nil || len(c.packedRows) >= cachedPackedRows {
		c.packedRows = make(map[int64][]packedJob)
	}
	c.packedRows[first] = jobs
	return jobs, nil
}

// findPackedJob returns the packed job with the given ID, or nil if there is none.
func (c *conn) findPackedJob(ctx context.Context, id string) (found *packedJob, err error) {
	w := &packedWalk{list: markIDPrefix, value: idPrefix(id), before: math.MaxInt64}
	err = c.eachPackedRow(ctx, w, func(_ int64, decode func() ([]packedJob, error)) error {
		jobs, err := decode()
		for i := range jobs {
			if jobs[i].id == id {
				found = &jobs[i]
				return errStopWalk
			}
		}
		return err
	})
	return found, err
}

// A packedWalk is a scan of the packed rows that are indexed under a given attribute value (a
// mark), newest first.
type packedWalk struct {
	list   int // the attribute, such as markKind; 0 scans all rows
	value  string
	before int64 // exclusive upper bound of the sort keys
	// Only rows whose column "first" is in [begin, end) are scanned. An end of 0 means no bound.
	begin, end int64
	// pick selects the results that a job contributes to the scan. It calls show for each, with its
	// sort key and, if it is an attempt, its index in j.attempts.
	pick func(j *packedJob, show func(n int64, attempt int))
	// byJob is set if the sort keys are job sequence numbers. The rows are then strictly ordered,
	// so the scan can stop as soon as it has enough items.
	byJob bool
}

// A packedItem is a job or attempt that a packedWalk has found, with its sort key n.
type packedItem struct {
	n       int64
	job     *packedJob
	attempt int
}

// eachPackedRow calls yield for each row of the scan, until yield returns errStopWalk or another
// error. It passes an upper bound of the sort keys in this and all older rows, and a function that
// decodes the row on demand.
func (c *conn) eachPackedRow(ctx context.Context, w *packedWalk, yield func(maxSeq int64, jobs func() ([]packedJob, error)) error) error {
	end := w.before
	if w.end > 0 {
		end = min(end, w.end)
	}
	text, args := walkPackedRows, []any{end, w.begin}
	if w.list != 0 {
		text, args = walkMarkedRows, append(args, w.list, []byte(w.value))
	}
	err := c.each(ctx, text, args, func(r row) error {
		return yield(r.int(1), func() ([]packedJob, error) { return c.decodeCached(r.int(0), r.blob(2)) })
	})
	if errors.Is(err, errStopWalk) {
		return nil
	}
	return err
}

// walkPacked returns the newest items of a scan whose sort keys are in [from, w.before), in
// descending order. It returns at least limit items if there are that many, and may return more.
func (c *conn) walkPacked(ctx context.Context, w *packedWalk, from int64, limit int) (found []packedItem, err error) {
	newestFirst := func(a, b packedItem) int { return int(min(max(b.n-a.n, -1), 1)) }
	err = c.eachPackedRow(ctx, w, func(most int64, decode func() ([]packedJob, error)) error {
		if most < from {
			return errStopWalk
		}
		if len(found) >= limit {
			slices.SortStableFunc(found, newestFirst)
			if w.byJob || found[limit-1].n > most {
				return errStopWalk
			}
		}
		jobs, err := decode()
		for i := len(jobs) - 1; i >= 0; i-- {
			j := &jobs[i]
			w.pick(j, func(n int64, attempt int) {
				if n < w.before && n >= from {
					found = append(found, packedItem{n, j, attempt})
				}
			})
		}
		return err
	})
	slices.SortStableFunc(found, newestFirst)
	return found, err
}

// countPacked returns the number of items of a scan, up to limit. It stops at the first row whose
// sort keys are all below from.
func (c *conn) countPacked(ctx context.Context, w *packedWalk, from, limit int64) (n int64, err error) {
	err = c.eachPackedRow(ctx, w, func(most int64, decode func() ([]packedJob, error)) error {
		if most < from {
			return errStopWalk
		}
		jobs, err := decode()
		for i := range jobs {
			w.pick(&jobs[i], func(int64, int) { n++ })
		}
		if n >= limit {
			return errStopWalk
		}
		return err
	})
	return min(n, limit), err
}

// matches reports whether a packed job passes the query's filters other than States and Worker.
func (q *JobQuery) matches(j *packedJob) bool {
	from, to := timeRange(q.Since, q.Until)
	return mask(q.Kinds)>>int64(j.kind)&1 != 0 && (q.Tenants == nil || slices.Contains(q.Tenants, j.tenant)) &&
		(len(q.Module) == 0 || bytes.Equal(q.Module, j.module)) && (q.Pipeline == "" || q.Pipeline == j.pipeline) &&
		j.submitted >= from && j.submitted < to
}

// packedWalks returns the scans of the packed jobs that match a query without Worker. The argument
// before is an exclusive upper bound on their sequence numbers. If all is set, a single scan covers
// every row.
func (q *JobQuery) packedWalks(ctx context.Context, c *conn, kinds []int64, all bool, before int64) (walks []*packedWalk, err error) {
	begin, end := int64(0), int64(math.MaxInt64)
	if !q.Since.IsZero() {
		begin, err = seqAtTime(ctx, c, packedRowEnds, packedRowAfter, q.Since.UnixMicro()-clockSlack)
		begin-- // The last row that starts before that time may also contain jobs submitted after it.
	}
	if !q.Until.IsZero() && err == nil {
		end, err = seqAtTime(ctx, c, packedRowEnds, packedRowAfter, q.Until.UnixMicro()+clockSlack)
	}
	if err != nil {
		return nil, err
	}
	add := func(list int, value string, fits func(*packedJob) bool) {
		walks = append(walks, &packedWalk{list: list, value: value, before: before, begin: begin, end: end, byJob: true, pick: func(j *packedJob, show func(int64, int)) {
			if q.matches(j) && (fits == nil || fits(j)) {
				show(j.seq, 0)
			}
		}})
	}
	switch {
	case all:
		add(0, "", nil)
	case q.Pipeline != "":
		add(markPipeline, q.Pipeline, nil)
	case len(q.Module) > 0:
		add(markModule, string(q.Module), nil)
	}
	if len(walks) > 0 {
		return walks, nil
	}
	for _, k := range kinds {
		if q.Tenants == nil {
			add(markKind, tenantMark("", k), func(j *packedJob) bool { return j.kind == eventv1.JobKind(k) })
		}
		for _, tenant := range distinct(q.Tenants) {
			add(markTenant, tenantMark(tenant, k), func(j *packedJob) bool { return j.kind == eventv1.JobKind(k) && j.tenant == tenant })
		}
	}
	return walks, nil
}

// packedWorkerWalk returns the scan of the packed jobs that were dispatched to q.Worker, keyed by
// each job's latest dispatch to it.
func (q *JobQuery) packedWorkerWalk(before int64) *packedWalk {
	return &packedWalk{list: markWorker, value: string(q.Worker), before: before, pick: func(j *packedJob, show func(int64, int)) {
		if mask(q.States)>>int64(verified)&1 == 0 || !q.matches(j) {
			return
		}
		last, at := int64(0), 0
		for i := range j.attempts {
			if t := &j.attempts[i]; t.seq > last && bytes.Equal(t.worker, q.Worker) {
				last, at = t.seq, i
			}
		}
		if last > 0 {
			show(last, at)
		}
	}}
}
