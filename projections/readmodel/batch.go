package readmodel

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxDetail is the maximum length, in bytes, of an explanatory text stored in a row.
const maxDetail = 512

// A batch accumulates ("folds") the changes of many records in memory, so that each affected row is
// written once. It gets existing rows from its store's caches or reads them from the database.
type batch struct {
	ctx context.Context
	s   *store

	rec         *events.Record // the record being folded
	after       int64          // number of the records that earlier batches have applied
	ordinal     int64          // number of rec among all applied records, from 1
	at          int64          // append time of rec, in Unix microseconds
	err         error          // first database read error; if set, the batch is discarded
	checkpoint  checkpoint     // identifies the last folded record; store.transact sets its position
	newRows     int            // estimated number of new jobs that will need rows of their own (see packed.go)
	changedRows int            // number of modified jobs that already have rows
	bytes       int            // total size of the facts

	jobs      []*job // modified jobs, in order of first modification
	attempts  []*attempt
	facts     []jobFact
	marks     []markChange
	pipelines []*pipeline
	holes     []holeChange
	chunkJobs []chunkJob
	unindexed []reusable // rows to delete
	workers   []*worker
	sessions  []sessionChange
	modules   []module
	counts    counterDeltas
	series    seriesDeltas
	latencies latencyDeltas
	malformed int
	scratch   []byte // reusable buffer for encoding

	moved    *eventv1.HorizonMoved // set if that is the batch's last record; see horizon.go
	deferred []events.Record       // the records after it, which belong to the next batch
}

func newBatch(s *store, after checkpoint) *batch {
	return &batch{
		s:          s,
		checkpoint: after,
		after:      after.ordinal,
		ordinal:    after.ordinal,
		counts:     counterDeltas{},
		series:     seriesDeltas{},
		latencies:  latencyDeltas{},
	}
}

// These are the limits of a batch. A job with its attempts takes about 1.5 KiB of memory. A job
// that is still open when a batch ends is ten times as expensive to store as one that starts and
// finishes within it (see packed.go), so a batch should hold all jobs of a busy second.
const (
	maxBatchJobs    = 16_000
	maxBatchRecords = 160_000
	maxBatchBytes   = 16 << 20
	maxBatchRows    = 6000
	maxBatchChanged = 2000
)

func (b *batch) full() bool {
	return b.err != nil || len(b.jobs) >= maxBatchJobs || b.newRows >= maxBatchRows || b.changedRows >= maxBatchChanged ||
		len(b.chunkJobs) >= maxBatchJobs || b.ordinal-b.after >= maxBatchRecords || b.bytes >= maxBatchBytes || b.moved != nil
}

// fold folds records into the batch, and defers those that follow a move of the horizon.
func (b *batch) fold(ctx context.Context, recs []events.Record) {
	b.ctx = ctx
	if b.ordinal == 0 && len(recs) > 0 {
		b.noteEarlierDrops()
	}
	n := 0
	for ; n < len(recs) && b.moved == nil; n++ {
		b.foldRecord(&recs[n])
	}
	b.deferred = append(b.deferred, recs[n:]...)
	if n > 0 {
		last := &recs[n-1]
		b.checkpoint = checkpoint{ordinal: b.ordinal, stream: last.Stream, rev: last.Rev, at: last.Pos, id: last.ID}
	}
}

// data returns a copy of the current record's data. The original shares its memory with adjacent
// records, and would keep them alive.
func (b *batch) data() []byte { return bytes.Clone(b.rec.Data) }

// foldRecord folds one record into the batch. A malformed record is counted and otherwise skipped;
// the audit reports it in detail.
func (b *batch) foldRecord(r *events.Record) {
	b.rec, b.at = r, r.Time.UnixMicro()
	b.ordinal++
	b.bytes += len(r.Data)
	p := b.series.at(r.Time)
	p.Events++
	entityType, id, ok := strings.Cut(r.Stream, "-")
	if !ok || !utf8.ValidString(id) {
		return
	}
	switch entityType {
	case "job", "assignment", "pipeline", "worker", "module":
	default:
		if r.Stream != horizonStream {
			return
		}
	}
	fact, err := projections.Fact(r)
	if err != nil {
		if errors.Is(err, events.ErrMalformed) {
			b.malformed++
		}
		return
	}
	switch entityType {
	case "job":
		b.foldJob(id, fact, p)
	case "assignment":
		b.foldSlot(id, fact, p)
	case "pipeline":
		b.foldPipeline(id, fact)
	case "worker":
		b.foldWorker(id, fact)
	case "module":
		b.foldModule(fact)
	default:
		b.moved, _ = fact.(*eventv1.HorizonMoved)
	}
}

// timeOrAppended returns us, a time taken from a fact, or the record's append time if us is zero.
func (b *batch) timeOrAppended(us int64) int64 {
	if us != 0 {
		return us
	}
	return b.at
}

func (b *batch) fail(err error) {
	if b.err == nil {
		b.err = err
	}
}

func clipDetail(s string) string {
	if len(s) <= maxDetail {
		return s
	}
	return strings.ToValidUTF8(s[:maxDetail], "")
}

// A module is the latest validation result for a module.
type module struct {
	seq, position, at int64
	original          []byte
	admitted          bool
	fact              []byte
}

func (b *batch) foldModule(fact events.Fact) {
	m := module{seq: b.ordinal, position: int64(b.rec.Pos), at: b.at, fact: b.data()}
	switch f := fact.(type) {
	case *eventv1.ModuleAdmitted:
		m.original = f.GetOriginal()
		m.admitted = true
	case *eventv1.ModuleRefused:
		m.original = f.GetOriginal()
	default:
		return
	}
	b.modules = append(b.modules, m)
}
