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

// A job that is submitted and verified within one batch, with no lost attempt, mismatch or other
// uncommon fact, is stored in packed form. Up to jobsPerPackedRow such jobs share one compressed
// row of the table "shelf". That row has one index entry (a mark) for each distinct tenant, module,
// worker and so on of its jobs. In comparison, an unpacked job with its attempts takes three rows
// and twelve index entries.
//
// All records of a packed job are within its batch. Packed rows of different batches are therefore
// in order by every sort key that a list uses; only rows of the same batch can overlap.
//
// If a later fact changes a packed job, the job is removed from its packed row and gets rows of its
// own.
const (
	// jobsPerPackedRow is the maximum number of jobs in a packed row. A query decodes whole rows,
	// so a larger value would slow down lists.
	jobsPerPackedRow = 64
	// minJobsToPack is the number of packable jobs that a batch needs for packing. Fewer jobs are
	// cheap enough to write as separate rows, which are faster to read.
	minJobsToPack = 32
	// maxPackedJobBytes limits the total size of the variable-length fields of a packed job and its
	// attempts.
	maxPackedJobBytes = 8 << 10
	// maxPackedRowBytes limits the decompressed size of a packed row.
	maxPackedRowBytes = jobsPerPackedRow * (maxPackedJobBytes + 8<<10)
	// maxPackedAttempts limits the number of attempts of a packed job.
	maxPackedAttempts = 16
)

// These are the attributes by which packed rows are indexed, stored in shelf_marks.list.
const (
	markKind   = iota + 1
	markTenant // tenant and kind together
	markModule
	markPipeline // omitted for jobs outside a pipeline
	markWorker   // worker of any attempt
	markIDPrefix // first idPrefixLen bytes of the job ID
)

// idPrefixLen is the length of the job ID prefix by which packed rows are indexed. Time-based IDs
// from the same 8 ms share this prefix, so a row needs few index entries for them. Each hashed ID
// needs an entry of its own.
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

// A packedJob is a job in a packed row, with the column values of the job and its attempts.
type packedJob struct {
	seq                            int64
	id, tenant, pipeline           string
	kind                           eventv1.JobKind
	module                         []byte
	submitted, decided, verdictSeq int64
	body, submitFact               []byte
	attempts                       []packedAttempt // sorted by slot and attempt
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

// allocAttempts returns memory for n attempts that are about to be decoded. It caps n at the
// remaining input size, so a corrupt count cannot cause a huge allocation.
func (c *coder) allocAttempts(n int) []packedAttempt {
	n = min(n, len(c.bytes))
	if n > len(c.attempts) {
		c.attempts = make([]packedAttempt, max(n, 2*jobsPerPackedRow))
	}
	t := c.attempts[:n:n]
	c.attempts = c.attempts[n:]
	return t
}

// row returns the job in the form of a result row of jobByID.
func (j *packedJob) row() row {
	return row{
		j.seq, j.id, int64(j.kind), int64(verified), j.tenant, j.pipeline, j.module, j.submitted, j.decided, int64(0),
		int64(0), j.body, j.submitFact,
	}
}

// attemptRow returns attempt i in the form of a result row with shownColumns.
func (j *packedJob) attemptRow(i int) row {
	t := &j.attempts[i]
	return row{int64(t.slot), int64(t.attempt), t.worker, int64(OutcomeReturned), t.body, j.id, j.body}
}

// A mark is an index key of a packed row: an attribute (list), such as markTenant, and a value that
// a job in the row has for it.
type mark struct {
	list  int
	value string
}

// tenantMark returns the value for markTenant, or for markKind if tenant is empty.
func tenantMark(tenant string, kind int64) string {
	return string(binary.AppendVarint(nil, kind)) + tenant
}

// marksOf returns the index keys of a packed row that holds the given jobs.
func marksOf(jobs []packedJob) map[mark]bool {
	all := make(map[mark]bool)
	add := func(list int, value []byte) {
		if !all[mark{list: list, value: string(value)}] { // A lookup, unlike an assignment, does not allocate the string.
			all[mark{list: list, value: string(value)}] = true
		}
	}
	for i := range jobs {
		j := &jobs[i]
		if i == 0 || j.kind != jobs[i-1].kind || j.tenant != jobs[i-1].tenant {
			all[mark{list: markKind, value: tenantMark("", int64(j.kind))}] = true
			all[mark{list: markTenant, value: tenantMark(j.tenant, int64(j.kind))}] = true
		}
		all[mark{list: markIDPrefix, value: idPrefix(j.id)}] = true
		add(markModule, j.module)
		if j.pipeline != "" {
			all[mark{list: markPipeline, value: j.pipeline}] = true
		}
		for t := range j.attempts {
			add(markWorker, j.attempts[t].worker)
		}
	}
	return all
}

// encodePackedRow encodes and compresses jobs, using raw as scratch space. It returns the encoded
// row and the grown buffer. The row is valid until that buffer is reused.
func encodePackedRow(jobs []packedJob, raw []byte) (data, used []byte) {
	c := coder{bytes: raw[:0], writes: true}
	for i := range jobs {
		jobs[i].fields(&c)
	}
	used = slices.Grow(c.bytes, s2.MaxEncodedLen(len(c.bytes)))
	//lint:ignore SA1019 S2 is part of the stored format.
	return s2.Encode(used[len(used):cap(used)], used), used
}

func decodePackedRow(data []byte) ([]packedJob, error) {
	if n, err := s2.DecodedLen(data); err != nil || n > maxPackedRowBytes {
		return nil, &corruptionError{table: "shelf", problem: "a packed row has an invalid size"}
	}
	raw, err := s2.Decode(nil, data)
	if err != nil {
		return nil, &corruptionError{table: "shelf", problem: err.Error()}
	}
	jobs := make([]packedJob, 0, jobsPerPackedRow)
	for c := (coder{bytes: raw, whole: string(raw)}); len(c.bytes) > 0; {
		var j packedJob
		j.fields(&c)
		jobs = append(jobs, j)
	}
	return jobs, nil
}

// packable reports whether a job can be stored in a packed row.
func (b *batch) packable(j *job) bool {
	if j.seq <= b.after || j.hasFacts || j.state != verified || j.contradicted > 0 || j.refereeing ||
		len(j.progress) > 0 {
		return false
	}
	size := len(j.id) + len(j.submitFact) + len(j.tenant) + len(j.pipeline) + len(j.module) + len(j.detail) +
		len(j.verdict)
	for _, a := range j.loaded {
		if a.outcome != OutcomeReturned || !a.recorded {
			return false
		}
		size += len(a.worker) + len(a.group) + len(a.detail) + len(a.output)
	}
	return size <= maxPackedJobBytes && len(j.loaded) <= maxPackedAttempts
}

// packJobs writes the batch's packable jobs as packed rows, if there are enough of them.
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
	row := make([]packedJob, jobsPerPackedRow)
	bodies := &coder{writes: true}
	for part := range slices.Chunk(packable, jobsPerPackedRow) {
		jobs := row[:len(part)]
		bodies.bytes = bodies.bytes[:0]
		for i, j := range part {
			jobs[i] = j.toPacked(bodies, jobs[i].attempts[:0])
			maxSeq = max(maxSeq, j.verdictSeq)
			b.counts.changeJobState(j)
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

// A markChange is a pending insertion or deletion of one index entry of a packed row.
type markChange struct {
	mark
	first     int64
	statement string // insertMark or deleteMark
	nth       int    // order of the change within the batch
}

// writeMarks applies the batch's changes to the index of packed rows, in key order. The order
// matters because the entries for hashed job IDs are spread over every page of the index.
func (b *batch) writeMarks(ctx context.Context) error {
	slices.SortFunc(b.marks, func(x, y markChange) int {
		return cmp.Or(x.list-y.list, strings.Compare(x.value, y.value), cmp.Compare(x.first, y.first), x.nth-y.nth)
	})
	for _, c := range b.marks {
		if err := b.s.w.run(ctx, c.statement, c.list, []byte(c.value), c.first); err != nil {
			return err
		}
	}
	b.marks = b.marks[:0]
	return nil
}

func (b *batch) changeMark(statement string, m mark, first int64) {
	b.marks = append(b.marks, markChange{mark: m, first: first, statement: statement, nth: len(b.marks)})
}

// toPacked converts the job to its packed form. The result points into the buffers bodies and
// attempts, so it is valid only until the caller reuses them.
func (j *job) toPacked(bodies *coder, attempts []packedAttempt) packedJob {
	x := packedJob{
		seq:        j.seq,
		id:         j.id,
		kind:       j.kind,
		tenant:     j.tenant,
		pipeline:   j.pipeline,
		module:     j.module,
		submitted:  j.submitted,
		decided:    j.decided,
		verdictSeq: j.verdictSeq,
		body:       bodies.add(&j.jobBody),
		submitFact: j.submitFact,
		attempts:   attempts,
	}
	for _, a := range j.loaded {
		x.attempts = append(x.attempts, packedAttempt{
			slot:    a.slot,
			attempt: a.attempt,
			seq:     a.seq,
			worker:  a.worker,
			body:    bodies.add(&a.attemptBody),
		})
	}
	slices.SortFunc(x.attempts, func(a, b packedAttempt) int {
		if a.slot != b.slot {
			return int(a.slot) - int(b.slot)
		}
		return int(a.attempt) - int(b.attempt)
	})
	return x
}

// readPacked loads a packed job, or returns nil if there is none. The job stays in its packed row
// until it is modified.
func (s *store) readPacked(ctx context.Context, id string) (*job, error) {
	x, err := s.w.findPackedJob(ctx, id)
	if x == nil || err != nil {
		return nil, err
	}
	j := &job{
		seq:         x.seq,
		id:          x.id,
		kind:        x.kind,
		state:       verified,
		tenant:      x.tenant,
		pipeline:    x.pipeline,
		module:      x.module,
		submitted:   x.submitted,
		decided:     x.decided,
		verdictSeq:  x.verdictSeq,
		submitFact:  x.submitFact,
		packed:      true,
		storedState: verified,
	}
	decodeBody(&j.jobBody, x.body)
	for _, t := range x.attempts {
		a := &attempt{job: j, slot: t.slot, attempt: t.attempt, seq: t.seq, worker: t.worker, outcome: OutcomeReturned}
		decodeBody(&a.attemptBody, t.body)
		j.loaded = append(j.loaded, a)
	}
	return j, nil
}

// unpackChangedJobs removes the jobs that the batch modified from their packed rows, so that they
// are written as separate rows.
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

// removePacked removes jobs from their packed rows. seqs must be sorted.
func (b *batch) removePacked(ctx context.Context, seqs []int64) error {
	for len(seqs) > 0 {
		left := len(seqs)
		var first int64
		var data []byte
		if _, err := b.s.w.one(ctx, packedRowOfSeq, []any{seqs[0]}, func(r row) {
			first, data = r.int(0), r.blob(1)
		}); err != nil {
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
			return &corruptionError{table: "shelf", problem: "a packed job is missing from its row"}
		}
		if err := b.rewritePackedRow(ctx, first, jobs, remaining); err != nil {
			return err
		}
	}
	return nil
}

// rewritePackedRow removes jobs from a packed row. The argument jobs is the row's old content, and
// remaining is its new content. It deletes the index entries that no longer apply, and the row
// itself if no job remains.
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
