package readmodel

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/klauspost/compress/s2"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The shelf holds jobs about which there is hardly more to say: they began and were verified within one batch, and
// nothing went wrong. Many of them are one row, compressed, with one entry in an index for all that have a value in
// common, where a job with its attempts is three rows and twelve entries else. All that was recorded of such a job lies
// within its batch, so that rows of the shelf are in order by whatever a list is sorted by, but for those of one batch.
//
// A job of which a later fact speaks leaves the shelf for rows of its own.
const (
	// shelfJobs is how many jobs are one row. A page decodes whole rows: more would make lists slower.
	jobsPerPackedRow = 64
	// shelveFrom is how many there must be in a batch: fewer are cheap enough as rows of their own, and quicker to read.
	minJobsToPack = 32
	// maxShelved bounds the bytes of a job and its attempts there, as far as they are of no fixed size.
	maxPackedJobBytes = 8 << 10
	// maxShelf bounds a row.
	maxPackedRowBytes = jobsPerPackedRow * (maxPackedJobBytes + 8<<10)
	// maxShelvedTries bounds the attempts of a job there.
	maxPackedAttempts = 16
)

// Lists of rows of the shelf: those that have a job with this value.
const (
	markKind     = iota + 1
	markTenant   // and kind
	markModule   //
	markPipeline // jobs that were submitted alone have none
	markWorker   // of an attempt
	markIDPrefix // of its id
)

// stemLen is how much of an id leads to its row. Ids that tell the time share it for 8 ms, so that a row needs few entries;
// hashed ones share it with nobody.
const idPrefixLen = 9

func idPrefix(id string) string { return id[:min(len(id), idPrefixLen)] }

const (
	insertPackedRow  = `INSERT INTO shelf (first, most, at, data) VALUES (?, ?, ?, ?)`
	updatePackedRow  = `UPDATE shelf SET data = ? WHERE first = ?`
	deletePackedRow  = `DELETE FROM shelf WHERE first = ?`
	insertMark       = `INSERT INTO shelf_marks (list, value, first) VALUES (?, ?, ?)`
	deleteMark       = `DELETE FROM shelf_marks WHERE list = ? AND value = ? AND first = ?`
	oldestPackedRows = `SELECT first, data FROM shelf ORDER BY first`
	packedRowOfSeq   = `SELECT first, data FROM shelf WHERE first <= ? ORDER BY first DESC LIMIT 1`
)

// shelved is a job on the shelf: the values of its row, and those of its attempts.
type packedJob struct {
	seq                            int64
	id, tenant, pipeline           string
	kind                           eventv1.JobKind
	module                         []byte
	submitted, decided, verdictSeq int64
	body, submitFact               []byte
	attempts                       []packedAttempt // by slot and attempt
}

type packedAttempt struct {
	slot, attempt uint32
	seq           int64
	worker, body  []byte
}

func (j *packedJob) fields(c *coder) {
	c.int(&j.seq)
	c.text(&j.id)
	number(c, &j.kind)
	c.text(&j.tenant)
	c.text(&j.pipeline)
	c.blob(&j.module)
	c.int(&j.submitted)
	c.int(&j.decided)
	c.int(&j.verdictSeq)
	c.blob(&j.body)
	c.blob(&j.submitFact)
	n := uint32(len(j.attempts))
	c.u32(&n)
	if !c.writes {
		j.attempts = c.allocAttempts(int(n))
	}
	for i := range j.attempts {
		t := &j.attempts[i]
		c.u32(&t.slot, &t.attempt)
		c.int(&t.seq)
		c.blob(&t.worker)
		c.blob(&t.body)
	}
}

// room is memory for attempts that are about to be read. What the bytes cannot hold is not there.
func (c *coder) allocAttempts(n int) []packedAttempt {
	n = min(n, len(c.bytes))
	if n > len(c.attempts) {
		c.attempts = make([]packedAttempt, max(n, 2*jobsPerPackedRow))
	}
	var t []packedAttempt
	t, c.attempts = c.attempts[:n:n], c.attempts[n:]
	return t
}

// row is what fetchJob yields for a job with rows of its own, and the fact that began it.
func (j *packedJob) row() row {
	return row{
		j.seq, j.id, int64(j.kind), int64(verified), j.tenant, j.pipeline, j.module, j.submitted, j.decided, int64(0), int64(0), j.body, j.submitFact,
	}
}

// try is what walks over attempts yield.
func (j *packedJob) attemptRow(i int) row {
	t := &j.attempts[i]
	return row{int64(t.slot), int64(t.attempt), t.worker, int64(OutcomeReturned), t.body, j.id, j.body}
}

// mark is an entry in a list.
type mark struct {
	list  int
	value string
}

// tenantMark is the value in the list of tenants.
func tenantMark(tenant string, kind int64) string {
	return string(binary.AppendVarint(nil, kind)) + tenant
}

// marksOf are the lists that a row with these jobs is in.
func marksOf(jobs []packedJob) map[mark]bool {
	all := make(map[mark]bool)
	add := func(list int, value []byte) {
		if !all[mark{list, string(value)}] { // looking needs no copy of the value
			all[mark{list, string(value)}] = true
		}
	}
	for i := range jobs {
		j := &jobs[i]
		if i == 0 || j.kind != jobs[i-1].kind || j.tenant != jobs[i-1].tenant {
			all[mark{markKind, tenantMark("", int64(j.kind))}] = true
			all[mark{markTenant, tenantMark(j.tenant, int64(j.kind))}] = true
		}
		all[mark{markIDPrefix, idPrefix(j.id)}] = true
		add(markModule, j.module)
		if j.pipeline != "" {
			all[mark{markPipeline, j.pipeline}] = true
		}
		for t := range j.attempts {
			add(markWorker, j.attempts[t].worker)
		}
	}
	return all
}

// packShelf makes the value of a row; raw is memory to use again, and holds the value until then.
func encodePackedRow(jobs []packedJob, raw []byte) (data, used []byte) {
	c := coder{bytes: raw[:0], writes: true}
	for i := range jobs {
		jobs[i].fields(&c)
	}
	used = slices.Grow(c.bytes, s2.MaxEncodedLen(len(c.bytes)))
	return s2.Encode(used[len(used):cap(used)], used), used
}

func decodePackedRow(data []byte) ([]packedJob, error) {
	if n, err := s2.DecodedLen(data); err != nil || n > maxPackedRowBytes {
		return nil, &corruptionError{"shelf", "a row of no possible size"}
	}
	raw, err := s2.Decode(nil, data)
	if err != nil {
		return nil, &corruptionError{"shelf", err.Error()}
	}
	jobs := make([]packedJob, 0, jobsPerPackedRow)
	for c := (coder{bytes: raw, whole: string(raw)}); len(c.bytes) > 0; {
		var j packedJob
		j.fields(&c)
		jobs = append(jobs, j)
	}
	return jobs, nil
}

// plain tells whether a job may go to the shelf.
func (b *batch) packable(j *job) bool {
	if j.seq <= b.s.checkpoint.ordinal || j.hasFacts || j.state != verified || j.contradicted > 0 || j.refereeing {
		return false
	}
	size := len(j.id) + len(j.submitFact) + len(j.tenant) + len(j.pipeline) + len(j.module) + len(j.detail) + len(j.verdict)
	for _, a := range j.loaded {
		if a.outcome != OutcomeReturned || !a.recorded {
			return false
		}
		size += len(a.worker) + len(a.group) + len(a.detail) + len(a.output)
	}
	return size <= maxPackedJobBytes && len(j.loaded) <= maxPackedAttempts
}

// shelve puts the plain jobs of the batch on the shelf, if they are enough.
func (b *batch) packJobs(ctx context.Context) error {
	var packable []*job
	for _, j := range b.jobs {
		if b.packable(j) {
			packable = append(packable, j)
		}
	}
	if len(packable) < b.s.opts.packFrom {
		return nil
	}
	slices.SortFunc(packable, func(a, b *job) int { return int(a.seq - b.seq) })
	maxSeq := int64(0)
	row, bodies := make([]packedJob, jobsPerPackedRow), &coder{writes: true}
	for part := range slices.Chunk(packable, jobsPerPackedRow) {
		jobs := row[:len(part)]
		bodies.bytes = bodies.bytes[:0]
		for i, j := range part {
			jobs[i] = j.toPacked(bodies, jobs[i].attempts[:0])
			maxSeq = max(maxSeq, j.verdictSeq)
			b.countStateChange(j)
			j.packed = true
		}
		var data []byte
		data, b.scratch = encodePackedRow(jobs, b.scratch)
		if err := b.s.w.run(ctx, insertPackedRow, jobs[0].seq, maxSeq, jobs[0].submitted, data); err != nil {
			return err
		}
		for m := range marksOf(jobs) {
			b.changeMark(insertMark, m, jobs[0].seq)
		}
	}
	return nil
}

// markChange puts a row of the shelf into a list, or takes it out.
type markChange struct {
	mark
	first     int64
	statement string // insertMark or deleteMark
	nth       int    // of the batch
}

// writeMarks makes all changes in one pass over the index, where hashed ids touch every page.
func (b *batch) writeMarks(ctx context.Context) error {
	slices.SortFunc(b.marks, func(x, y markChange) int {
		return cmp.Or(x.list-y.list, strings.Compare(x.value, y.value), cmp.Compare(x.first, y.first), x.nth-y.nth)
	})
	for _, c := range b.marks {
		if err := b.s.w.run(ctx, c.statement, c.list, []byte(c.value), c.first); err != nil {
			return err
		}
	}
	return nil
}

func (b *batch) changeMark(statement string, m mark, first int64) {
	b.marks = append(b.marks, markChange{m, first, statement, len(b.marks)})
}

// shelf is the job as it lies on the shelf, in memory that the caller uses again.
func (j *job) toPacked(bodies *coder, tries []packedAttempt) packedJob {
	x := packedJob{
		seq: j.seq, id: j.id, kind: j.kind, tenant: j.tenant, pipeline: j.pipeline, module: j.module, submitted: j.submitted, decided: j.decided,
		verdictSeq: j.verdictSeq, body: bodies.add(&j.jobBody), submitFact: j.submitFact, attempts: tries,
	}
	for _, a := range j.loaded {
		x.attempts = append(x.attempts, packedAttempt{a.slot, a.attempt, a.seq, a.worker, bodies.add(&a.attemptBody)})
	}
	slices.SortFunc(x.attempts, func(a, b packedAttempt) int {
		if a.slot != b.slot {
			return int(a.slot) - int(b.slot)
		}
		return int(a.attempt) - int(b.attempt)
	})
	return x
}

// readShelved reads a job back from the shelf, where it stays until something changes it.
func (s *store) readPacked(ctx context.Context, id string) (*job, error) {
	x, err := s.w.findPackedJob(ctx, id)
	if x == nil || err != nil {
		return nil, err
	}
	j := &job{
		seq: x.seq, id: x.id, kind: x.kind, state: verified, tenant: x.tenant, pipeline: x.pipeline, module: x.module, submitted: x.submitted,
		decided: x.decided, verdictSeq: x.verdictSeq, submitFact: x.submitFact, packed: true, storedState: verified,
	}
	decodeBody(&j.jobBody, x.body)
	for _, t := range x.attempts {
		a := &attempt{job: j, slot: t.slot, attempt: t.attempt, seq: t.seq, worker: t.worker, outcome: OutcomeReturned}
		decodeBody(&a.attemptBody, t.body)
		j.loaded = append(j.loaded, a)
	}
	return j, nil
}

// unshelve takes the jobs that the batch has changed off the shelf, to be written as rows.
func (b *batch) unpackChangedJobs(ctx context.Context) error {
	var seqs []int64
	for _, j := range b.jobs {
		if !j.packed {
			continue
		}
		seqs = append(seqs, j.seq)
		j.packed = false
		for _, a := range j.loaded {
			b.touchAttempt(a)
		}
	}
	slices.Sort(seqs)
	return b.removePacked(ctx, seqs)
}

// takeOff removes jobs from the shelf. Their numbers are in order.
func (b *batch) removePacked(ctx context.Context, seqs []int64) error {
	for len(seqs) > 0 {
		left := len(seqs)
		var first int64
		var data []byte
		if _, err := b.s.w.one(ctx, packedRowOfSeq, []any{seqs[0]}, func(r row) { first, data = r.int(0), r.blob(1) }); err != nil {
			return err
		}
		jobs, err := decodePackedRow(data)
		if err != nil {
			return err
		}
		var remaining []packedJob
		for i := range jobs {
			j := &jobs[i]
			if len(seqs) == 0 || seqs[0] != j.seq {
				remaining = append(remaining, *j)
				continue
			}
			seqs = seqs[1:]
		}
		if len(seqs) == left {
			return &corruptionError{"shelf", "a job is not where its id says"}
		}
		if err := b.rewritePackedRow(ctx, first, jobs, remaining); err != nil {
			return err
		}
	}
	return nil
}

// leave writes a row of the shelf anew with those of its jobs that stay.
func (b *batch) rewritePackedRow(ctx context.Context, first int64, jobs, remaining []packedJob) error {
	kept := marksOf(remaining)
	for m := range marksOf(jobs) {
		if !kept[m] {
			b.changeMark(deleteMark, m, first)
		}
	}
	if len(remaining) == 0 {
		return b.s.w.run(ctx, deletePackedRow, first)
	}
	data, _ := encodePackedRow(remaining, nil)
	return b.s.w.run(ctx, updatePackedRow, data, first)
}
