package readmodel

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	shownColumns = attemptColumns + `, j.id, j.body`

	// Attempts have no row ID to fetch them by, so these scans return whole rows followed by the
	// sort key. ?1 is the cursor and ?2 the limit. Outcome 3 is OutcomeReturned.
	walkAttemptsWorker = `SELECT ` + shownColumns + `, a.seq FROM attempts a INDEXED BY attempts_worker CROSS JOIN jobs j ON j.seq = a.job
		WHERE a.worker = ?3 AND a.seq < ?1 AND (?4 IS NULL OR a.job = ?4) ORDER BY a.seq DESC LIMIT ?2`
	walkAttemptsWorkerReturned = `SELECT ` + shownColumns + `, a.seq FROM attempts a INDEXED BY attempts_worker CROSS JOIN jobs j ON j.seq = a.job
		WHERE a.worker = ?3 AND a.outcome = 3 AND a.seq < ?1 AND (?4 IS NULL OR a.job = ?4) ORDER BY a.seq DESC LIMIT ?2`
	walkAttemptsWorkerOther = `SELECT ` + shownColumns + `, a.seq FROM attempts a INDEXED BY attempts_odd_worker CROSS JOIN jobs j ON j.seq = a.job
		WHERE a.worker = ?3 AND a.outcome = ?5 AND a.outcome <> 3 AND a.seq < ?1 AND (?4 IS NULL OR a.job = ?4) ORDER BY a.seq DESC LIMIT ?2`
	walkAttemptsOther = `SELECT ` + shownColumns + `, a.seq FROM attempts a INDEXED BY attempts_odd CROSS JOIN jobs j ON j.seq = a.job
		WHERE a.outcome = ?5 AND a.outcome <> 3 AND a.seq < ?1 AND (?4 IS NULL OR a.job = ?4) ORDER BY a.seq DESC LIMIT ?2`
	walkAttemptsJob = `SELECT ` + shownColumns + `, a.slot << 32 | a.attempt FROM attempts a CROSS JOIN jobs j ON j.seq = a.job
		WHERE a.job = ?3 AND (a.slot, a.attempt) < (?1 >> 32, ?1 & 4294967295) AND (?4 >> a.outcome) & 1
		ORDER BY a.slot DESC, a.attempt DESC LIMIT ?2`
	walkAttempts = `SELECT ` + shownColumns + `, a.job FROM attempts a CROSS JOIN jobs j ON j.seq = a.job
		WHERE a.job < ?1 AND (?3 >> a.outcome) & 1 ORDER BY a.job DESC, a.slot DESC, a.attempt DESC LIMIT ?2`
	seqOfJob = `SELECT seq FROM jobs WHERE id = ?`
)

func (r row) listedAttempt() Attempt {
	t := r.attempt()
	t.Job = r.text(attemptColumnCount)
	if t.Outcome == OutcomeReturned {
		var b jobBody
		decodeBody(&b, r.blob(attemptColumnCount+1))
		var f eventv1.TaskVerified
		t.Contradicted = proto.Unmarshal(b.verdict, &f) == nil && slices.Contains(f.GetContradicted(), t.Slot)
	}
	return t.Attempt
}

// errStopWalk ends an iteration over rows early.
var errStopWalk = errors.New("enough")

type keyedAttempt struct {
	n int64
	a Attempt
}

// Attempts returns a page of attempts, newest first, and the cursor of the next page.
//
// If the query has a Job and no Worker, the order is by slot and attempt, descending. If it has
// neither and its outcomes include OutcomeReturned, the order is by job, and a page may exceed the
// limit so that it ends with a complete job.
func (m *Model) Attempts(ctx context.Context, q AttemptQuery) (rows []Attempt, next string, err error) {
	if err := checkFilter(len(q.Outcomes)); err != nil {
		return nil, "", err
	}
	walks, order := q.walks()
	before, limit, err := q.parse(order)
	if err != nil {
		return nil, "", err
	}
	err = m.read(ctx, func(c *conn) error {
		var job any
		if q.Job != "" {
			found, err := c.one(ctx, seqOfJob, []any{q.Job}, func(r row) { job = r.int(0) })
			if err != nil {
				return err
			}
			if !found {
				j, err := c.findPackedJob(ctx, q.Job)
				if j != nil {
					rows, next = attemptPage(q.ofPackedJob(j, order, before), order, limit, false)
				}
				return err
			}
		}
		for i := range walks {
			walks[i].args = q.args(walks[i], job)
		}
		rows, next, err = q.gather(ctx, c, order, before, limit, walks)
		return err
	})
	return rows, next, err
}

// includesReturned reports whether the query matches OutcomeReturned. Only then can it match
// attempts in packed rows (see packed.go), which all have this outcome.
func (q *AttemptQuery) includesReturned() bool {
	return len(q.Outcomes) == 0 || slices.Contains(q.Outcomes, OutcomeReturned)
}

// ofPackedJob returns the matching attempts of a job from a packed row. It omits those whose sort
// key in the given order is not less than the argument before.
func (q *AttemptQuery) ofPackedJob(j *packedJob, order byte, before int64) (all []keyedAttempt) {
	for i := len(j.attempts) - 1; i >= 0 && q.includesReturned(); i-- {
		t := &j.attempts[i]
		n := map[byte]int64{orderSlot: int64(t.slot)<<32 | int64(t.attempt), orderByJob: j.seq, orderCreated: t.seq}[order]
		if n < before && (len(q.Worker) == 0 || bytes.Equal(q.Worker, t.worker)) {
			all = append(all, keyedAttempt{n, j.attemptRow(i).listedAttempt()})
		}
	}
	return all
}

// packedAttempts returns the newest matching attempts that are stored in packed rows, enough for
// one page. It returns none if the query names a job.
func (q *AttemptQuery) packedAttempts(ctx context.Context, c *conn, order byte, before int64, limit int) (all []keyedAttempt, err error) {
	if !q.includesReturned() || q.Job != "" {
		return nil, nil
	}
	w := &packedWalk{before: before, byJob: order == orderByJob}
	if len(q.Worker) > 0 {
		w.list, w.value = markWorker, string(q.Worker)
	}
	w.pick = func(j *packedJob, show func(int64, int)) {
		for i, attempt := range slices.Backward(j.attempts) {
			switch {
			case w.byJob:
				show(j.seq, i)
			case bytes.Equal(q.Worker, attempt.worker):
				show(attempt.seq, i)
			}
		}
	}
	found, err := c.walkPacked(ctx, w, 0, limit+1)
	for i, x := range found {
		if i > limit && x.n != found[i-1].n {
			break
		}
		all = append(all, keyedAttempt{x.n, x.job.attemptRow(x.attempt).listedAttempt()})
	}
	return all, err
}

// walks returns the index scans that answer the query, and their order.
func (q *AttemptQuery) walks() (walks []source, order byte) {
	switch {
	case q.Job != "" && len(q.Worker) == 0:
		return []source{{text: walkAttemptsJob}}, orderSlot
	case len(q.Worker) == 0 && q.includesReturned():
		return []source{{text: walkAttempts}}, orderByJob
	case len(q.Worker) > 0 && len(q.Outcomes) == 0:
		return []source{{text: walkAttemptsWorker}}, orderCreated
	}
	for _, o := range distinct(q.Outcomes) {
		switch {
		case len(q.Worker) > 0 && o == OutcomeReturned:
			walks = append(walks, source{text: walkAttemptsWorkerReturned})
		case len(q.Worker) > 0:
			walks = append(walks, source{text: walkAttemptsWorkerOther, args: []any{uint8(o)}})
		default:
			walks = append(walks, source{text: walkAttemptsOther, args: []any{uint8(o)}})
		}
	}
	return walks, orderCreated
}

// args returns the parameters of a scan that follow the cursor and the limit.
func (q *AttemptQuery) args(w source, job any) []any {
	switch w.text {
	case walkAttemptsJob:
		return []any{job, mask(q.Outcomes)}
	case walkAttempts:
		return []any{mask(q.Outcomes)}
	}
	return append([]any{q.Worker, job}, w.args...)
}

// gather runs the index scans, and merges their results with the matching attempts in packed rows
// into one page.
func (q *AttemptQuery) gather(ctx context.Context, c *conn, order byte, before int64, limit int, walks []source) (rows []Attempt, next string, err error) {
	all, err := q.packedAttempts(ctx, c, order, before, limit)
	if err != nil {
		return nil, "", err
	}
	more := false
	for _, w := range walks {
		begin := len(all)
		most := limit + 1
		if order == orderByJob {
			most = limit + maxShownAttempts // A page ends with a complete job.
		}
		err := c.each(ctx, w.text, append([]any{before, most}, w.args...), func(r row) error {
			n := r.int(attemptColumnCount + 2)
			if order == orderByJob && len(all)-begin >= limit && n != all[len(all)-1].n {
				more = true
				return errStopWalk
			}
			all = append(all, keyedAttempt{n, r.listedAttempt()})
			return nil
		})
		if err != nil && err != errStopWalk {
			return nil, "", err
		}
	}
	rows, next = attemptPage(all, order, limit, more)
	return rows, next, nil
}

// attemptPage sorts the attempts and returns the first page and the next cursor. The argument more
// indicates that attempts exist beyond the given ones.
func attemptPage(all []keyedAttempt, order byte, limit int, more bool) (rows []Attempt, next string) {
	slices.SortStableFunc(all, func(a, b keyedAttempt) int { return int(min(max(b.n-a.n, -1), 1)) })
	end := min(limit, len(all))
	// Do not split a job across pages.
	for order == orderByJob && end > 0 && end < len(all) && all[end].n == all[end-1].n {
		end++
	}
	if end > 0 && (more || end < len(all)) {
		next = cursorOf(order, all[end-1].n)
	}
	for i := range all[:end] {
		rows = append(rows, all[i].a)
	}
	return rows, next
}
