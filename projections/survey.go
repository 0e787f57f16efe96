package projections

import (
	"context"
	"hash/maphash"
	"iter"
	"strings"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Foreign counts what other applications have written to the log. It omits system events, whose
// types begin with "$".
type Foreign struct {
	// Streams is exact up to 65,536. Further streams are counted only if their first event exists.
	Streams uint64 `json:"streams"`
	Events  uint64 `json:"events"`
}

// maxSurveyed is the number of foreign streams that a Survey remembers, in about 1 MiB.
const maxSurveyed = 1 << 16

// A Survey describes the records that an audit skips. The zero value is ready to use.
type Survey struct {
	Foreign   Foreign
	Retention Retention
	// Trimmed reports that a foreign stream has a limit or lacks its first event, so a scavenge may
	// have removed foreign records.
	Trimmed bool
	// Unknown, if not nil, receives the stream and envelope of each record that Shardy encoded and whose
	// stream this release does not know. Such records then do not count as foreign.
	Unknown func(stream string, e *eventv1.Envelope)

	seen map[uint64]struct{} // hashes of the names of foreign streams
}

var surveySeed = maphash.MakeSeed()

// AllReader reads the whole log.
type AllReader interface {
	ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error]
}

// Read yields the records of log that match f, including foreign ones but no system events. It
// adds every record of the log to the survey, whether it matches or not.
func (s *Survey) Read(ctx context.Context, log AllReader, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		// The empty prefix also matches system events.
		for r, err := range log.ReadAll(ctx, after, events.Filter{Types: []string{""}}) {
			switch {
			case err != nil, r.IsGap():
			case strings.HasPrefix(r.Type, "$"):
				s.observeSystem(&r)
				continue
			case !rooms.Owns(r.Stream):
				s.observeForeign(&r)
			}
			if (err != nil || f.Match(r.Stream, r.Type)) && !yield(r, err) {
				return
			}
		}
	}
}

func (s *Survey) observeSystem(r *events.Record) {
	s.Retention.Observe(r)
	s.Trimmed = s.Trimmed || TrimsForeign(r)
}

// TrimsForeign reports whether r is a system event that lets a scavenge remove the records of a
// foreign stream. It may be all that remains of that stream.
func TrimsForeign(r *events.Record) bool {
	l, _ := limitOf(r)
	// The server limits some of its own streams, whose names begin with "$".
	return l.Setting != "" && !strings.HasPrefix(l.Stream, "$") && !rooms.Owns(l.Stream)
}

func (s *Survey) observeForeign(r *events.Record) {
	if s.Unknown != nil {
		if e := validEnvelope(*r); e != nil {
			s.Unknown(r.Stream, e)
			return
		}
	}
	s.Foreign.Events++
	name := maphash.String(surveySeed, r.Stream)
	if _, known := s.seen[name]; known {
		return
	}
	if len(s.seen) < maxSurveyed {
		if s.seen == nil {
			s.seen = map[uint64]struct{}{}
		}
		s.seen[name] = struct{}{}
		s.Trimmed = s.Trimmed || r.Rev > 0
	} else if r.Rev > 0 {
		return
	}
	s.Foreign.Streams++
}

// Limits returns the retention for a report, in which an empty list is not nil.
func (s *Survey) Limits() Retention {
	return Retention{Limits: append([]Limit{}, s.Retention.Limits...), Unlisted: s.Retention.Unlisted}
}

// OwnRecords yields the errors of records, and those of its records that are in Shardy's own
// streams.
func OwnRecords(records iter.Seq2[events.Record, error]) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range records {
			if (err != nil || rooms.Owns(r.Stream)) && !yield(r, err) {
				return
			}
		}
	}
}
