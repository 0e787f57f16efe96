package logread

import (
	"context"
	"iter"
	"log/slog"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// reportEvery is the interval between two reports. A shorter read is not reported.
const reportEvery = 2 * time.Second

// AllReader is the part of [events.Log] that reads all streams in one order.
type AllReader interface {
	ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error]
}

// A Scanner reads the whole log for an index, and reports the progress of a long read. All exported fields are
// required. It is not safe for concurrent use.
type Scanner struct {
	Log    AllReader
	Owns   func(stream string) bool // tells Shardy's streams from those of other applications
	Logger *slog.Logger
	For    string // what the log is read for

	// A read that continues after an error is reported as one, so these fields outlive a call.
	events          uint64
	began, reported time.Time
	drops           Drops
}

// Scan passes the matching records of Shardy's streams after a position to apply, at least up to head. It returns
// the first error, also that of an outage. After events.ErrDropped, the index must be emptied; see [Drops].
func (s *Scanner) Scan(
	ctx context.Context, after, head events.Position, f events.Filter, apply func(events.Record) error,
) error {
	if after >= head {
		return nil
	}
	if streams, ok := s.Log.(StreamReader); ok && after == 0 {
		drops, err := DropsBefore(ctx, streams, after)
		if err != nil {
			return err
		}
		s.drops = drops
	}
	for r, err := range s.Log.ReadAll(ctx, after, f.WithGaps()) {
		if err == nil {
			err = s.drops.Check(&r)
		}
		if err == nil && s.Owns(r.Stream) {
			s.count(&r, head)
			err = apply(r)
		}
		if err != nil {
			return err
		}
	}
	s.done()
	return nil
}

// count records that an event has been read. head is the position at which the read ends.
func (s *Scanner) count(r *events.Record, head events.Position) {
	if s.events == 0 {
		s.began = time.Now()
		s.reported = s.began
	}
	s.events++
	if time.Since(s.reported) >= reportEvery {
		s.reported = time.Now()
		s.Logger.Info("reading the event log", "for", s.For, "events", s.events, "position", r.Pos, "end", head)
	}
}

// done ends a read. The next call of count begins another.
func (s *Scanner) done() {
	if s.events > 0 && s.reported.After(s.began) {
		took := time.Since(s.began).Round(time.Millisecond)
		s.Logger.Info("finished reading the event log", "for", s.For, "events", s.events, "took", took)
	}
	s.events = 0
}
