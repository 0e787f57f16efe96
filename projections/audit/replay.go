package audit

import (
	"cmp"
	"context"
	"iter"
	"runtime"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/history"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Blobs reads content by its SHA-256. Get MUST return an error that matches events.ErrNotFound for
// unknown content. It need not verify the content that it returns; if it does, the error for a
// mismatch MUST match events.ErrCorruptBlob.
type Blobs interface {
	Get(ctx context.Context, sum [32]byte) ([]byte, error)
}

// Streams is the part of events.Log that reads a single stream.
type Streams interface {
	Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error]
}

// Log is the part of events.Log that reads single streams and the whole log.
type Log interface {
	Streams
	ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error]
}

// Options configures [Replay]. The zero value audits everything except blobs.
type Options struct {
	// Rooms returns the entity type and entity ID of a stream. If it is nil, the entity types of
	// this build are used, and the streams of other applications are skipped and counted.
	Rooms func(stream string) (entityType actors.Kind, id string, ok bool)
	// Blobs supplies the content that facts refer to. If it is nil, content is not checked.
	Blobs Blobs
	// SkipEvidence skips the audit's second pass over the log, which verifies the stored evidence
	// and costs one signature check per result.
	SkipEvidence bool
	// Unfenced states that the log does not support conditional appends. Writes by a shard's former
	// owner are then not divergences.
	Unfenced bool
	// Workers is the number of goroutines that replay. The default is GOMAXPROCS, but at least 2.
	Workers int
	// MaxOpen is the maximum number of streams kept in memory. An evicted stream is read again at
	// its next record. The default is 200,000.
	MaxOpen int
	// MaxFound is the maximum number of divergences to list, apart from damaged or missing blobs. The default is 20.
	MaxFound int

	draws       *drawKeys            // collected by the first pass for the second
	sampled     *sampledPipelines    // the same
	erased      projections.Erasures // the content that may be absent
	everyStream bool                 // the caller has set Rooms, so no stream is foreign
	extent      extent
}

const (
	defaultMaxOpen  = 200_000
	defaultMaxFound = 20
)

func (o Options) withDefaults() Options {
	if o.Rooms == nil {
		o.Rooms = rooms.ByStream
	}
	if o.Workers < 1 {
		o.Workers = max(2, runtime.GOMAXPROCS(0))
	}
	if o.MaxOpen < 1 {
		o.MaxOpen = defaultMaxOpen
	}
	if o.MaxFound < 1 {
		o.MaxFound = defaultMaxFound
	}
	return o
}

// Replay audits a log up to its current end. It returns an error only if the log cannot be read or
// ctx is done. Divergences are in the report. If history is dropped meanwhile, it may begin again, and in the end fails
// with events.ErrDropped.
//
// The log may still have the events that its HorizonMoved facts list, as a backup does. A listed stream can then begin
// again at revision 0. Read MUST yield all records with that stream's name, in the order of the log and with their
// positions, if the span is empty.
func Replay(ctx context.Context, log Log, opts Options) (Report, error) {
	opts.everyStream = opts.Rooms != nil
	opts = opts.withDefaults()
	return betweenDrops(ctx, log, func(e extent) (Report, bool, error) {
		opts.extent = e
		report, err := auditOnce(ctx, log, opts)
		return report, report.Clean(), err
	})
}

func auditOnce(ctx context.Context, log Log, opts Options) (Report, error) {
	found := findings{max: opts.MaxFound}
	opts.draws = newDrawKeys()
	opts.sampled = &sampledPipelines{all: opts.extent.base != nil}
	report, err := replay(ctx, log, opts, &found)
	if err != nil {
		return Report{}, err
	}
	if !opts.SkipEvidence {
		if report.Evidence, err = verifyEvidenceOfKept(ctx, log, opts, &found); err != nil {
			return Report{}, err
		}
		if err := verifySamples(ctx, log, opts, &report, &found); err != nil {
			return Report{}, err
		}
	}
	report.Divergences = found.count
	report.Found = found.listed()
	if report.Found == nil {
		report.Found = []Divergence{}
	}
	return report, nil
}

// replay is the first pass of [Replay]. It rebuilds the state of every stream and decides every
// command again.
func replay(ctx context.Context, log Log, opts Options, found *findings) (Report, error) {
	begun := time.Now()
	replayers := make([]*replayer, opts.Workers)
	for i := range replayers {
		replayers[i] = newReplayer(log, opts)
	}
	order, whole := findings{max: opts.MaxFound}, findings{max: opts.MaxFound}
	past := history.New()
	past.Unfenced = opts.Unfenced
	var r Report
	survey := projections.Survey{Unknown: func(stream string, e *eventv1.Envelope) {
		r.UnknownStream = cmp.Or(r.UnknownStream, stream)
		if r.Events++; e.Index == 0 {
			r.Commands++
			r.Undecidable++
		}
	}}
	moves := newMoveChecker(opts)
	all := observedLog{Log: opts.audited(log, &survey), moves: moves, observe: func(r *events.Record) {
		if r.Type == typeEnded {
			past.Forget(r.Stream)
			return
		}
		opts.draws.observe(r)
		opts.sampled.observe(r)
		for _, f := range past.Take(r) {
			whole.add(r, Kind(f.Rule), "%s", f.Detail)
		}
	}}
	if err := processInParallel(ctx, all, events.Filter{}, replayers, &order); err != nil {
		return Report{}, err
	}
	found.merge(order)
	found.merge(whole)
	moves.finish()
	found.merge(moves.found)
	r.Horizon = transparency.HorizonOf(opts.extent.base)
	r.VerifiedDrops = moves.moves
	r.History, r.Foreign, r.Retention = past.Counts(), survey.Foreign, survey.Limits()
	for _, j := range replayers {
		r.Streams += j.streams
		r.Events += j.events
		r.Commands += j.commands
		r.Undecidable += j.undecidable
		found.merge(j.found)
	}
	r.Seconds = time.Since(begun).Seconds()
	if r.Seconds > 0 {
		r.EventsPerS = float64(r.Events) / r.Seconds
	}
	return r, nil
}

// audited returns the part of log that Replay examines. The survey may be nil.
func (o Options) audited(log Log, survey *projections.Survey) Log {
	if o.everyStream {
		return log
	}
	return ownLog{log, survey}
}

// ownLog is a Log whose ReadAll omits the records of other applications. It yields gaps only with a survey.
type ownLog struct {
	Log
	survey *projections.Survey // if not nil, it receives every record of the log
}

func (l ownLog) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	if l.survey == nil {
		return projections.OwnRecords(l.Log.ReadAll(ctx, after, f))
	}
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.survey.Read(ctx, l.Log, after, f) {
			if (err != nil || rooms.Owns(r.Stream) || r.IsGap()) && !yield(r, err) {
				return
			}
		}
	}
}

// typeEnded is the type of the records by which an observedLog announces that a stream was dropped. A read of a log
// yields no types that begin with "$".
const typeEnded = "$ended"

// observedLog is a Log that passes each record of ReadAll to a callback and to a moveChecker.
type observedLog struct {
	Log
	observe func(*events.Record)
	moves   *moveChecker
}

// ReadAll calls observe for each record before it yields the record. It omits gaps, and adds records of typeEnded.
func (l observedLog) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.ReadAll(ctx, after, f) {
			if err == nil {
				err = l.checkDrops(ctx, &r)
			}
			if err != nil {
				yield(r, err)
				return
			}
			if r.IsGap() {
				l.moves.takeGap(&r)
				continue
			}
			l.observe(&r)
			ended := l.moves.take(&r)
			if !yield(r, nil) {
				return
			}
			for _, stream := range ended {
				notice := events.Record{Draft: events.Draft{Type: typeEnded}, Stream: stream, Pos: r.Pos}
				l.observe(&notice)
				if !yield(notice, nil) {
					return
				}
			}
		}
	}
}

// checkDrops returns events.ErrDropped if r is the gap of a drop that was made after the audit began.
func (l observedLog) checkDrops(ctx context.Context, r *events.Record) error {
	known := l.moves.base.GetNumber()
	if logread.Drops(known).Check(r) == nil {
		return nil
	}
	base, err := logread.Horizon(ctx, l.Log)
	if err == nil && base.GetNumber() != known {
		return events.ErrDropped
	}
	return err // A gap without a drop is a divergence.
}
