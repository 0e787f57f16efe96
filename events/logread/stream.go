package logread

import (
	"context"
	"errors"
	"iter"

	"github.com/shardy-network/orchestrator/events"
)

// StreamReader is the part of [events.Log] that reads one stream.
type StreamReader interface {
	Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error]
}

// A Stream reads one stream of a log. It returns the errors of the log and of [events.Decode] unchanged, and a read
// ends with its first error. It has no state, and is safe for concurrent use.
type Stream struct {
	log          StreamReader
	name         string
	mayBeMissing bool
	mayBeDeleted bool
}

// Required returns a stream whose reads fail with [events.ErrNotFound] or [events.ErrDeleted] unless it exists.
func Required(log StreamReader, name string) Stream {
	return Stream{log: log, name: name}
}

// Optional returns a stream that is empty if it does not exist. A permanent deletion is still an error, because the
// stream's facts are lost and no new ones can be appended.
func Optional(log StreamReader, name string) Stream {
	return Stream{log: log, name: name, mayBeMissing: true}
}

// Deletable returns a stream that is empty if it does not exist or was permanently deleted.
func Deletable(log StreamReader, name string) Stream {
	return Stream{log: log, name: name, mayBeMissing: true, mayBeDeleted: true}
}

// failure returns the error of a read, or nil if it only means that the stream is empty.
func (s Stream) failure(err error) error {
	if s.mayBeMissing && errors.Is(err, events.ErrNotFound) || s.mayBeDeleted && errors.Is(err, events.ErrDeleted) {
		return nil
	}
	return err
}

// An Entry is a record with its decoded fact.
type Entry struct {
	events.Record
	Fact events.Fact
}

// Records yields the records of a span without decoding them.
func (s Stream) Records(ctx context.Context, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range s.log.Read(ctx, s.name, span) {
			if err != nil && s.failure(err) == nil {
				return
			}
			if !yield(r, err) || err != nil {
				return
			}
		}
	}
}

// Facts yields the facts of a span. A record that does not decode is an error; see [Undecodable].
func (s Stream) Facts(ctx context.Context, span events.Span) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for r, err := range s.log.Read(ctx, s.name, span) {
			e := Entry{Record: r}
			if err == nil {
				e.Fact, err = events.Decode(r)
			} else if s.failure(err) == nil {
				return
			}
			if !yield(e, err) || err != nil {
				return
			}
		}
	}
}

// Entries is like Facts, but yields a record that does not decode with a nil Fact, and continues after it.
func (s Stream) Entries(ctx context.Context, span events.Span) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for r, err := range s.Records(ctx, span) {
			e := Entry{Record: r}
			if err == nil {
				e.Fact, _ = events.Decode(r)
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

// Undecodable reports whether err means that a record was read, but is malformed or of an unknown type.
func Undecodable(err error) bool {
	return errors.Is(err, events.ErrMalformed) || errors.Is(err, events.ErrUnknownType)
}

// CatchUp passes the facts from a revision onwards to apply, and returns the first error of either.
func (s Stream) CatchUp(ctx context.Context, from uint64, apply func(Entry) error) error {
	for e, err := range s.Facts(ctx, events.Span{From: from}) {
		if err == nil {
			err = apply(e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Fold applies all facts of a stream to a state. After an error, the state that it returns must not be used.
func Fold[S any](ctx context.Context, s Stream, state S, evolve func(S, events.Fact) (S, error)) (S, error) {
	err := s.CatchUp(ctx, 0, func(e Entry) (err error) {
		state, err = evolve(state, e.Fact)
		return err
	})
	return state, err
}

// First returns the oldest record, and whether there is one.
func (s Stream) First(ctx context.Context) (events.Record, bool, error) {
	return s.one(ctx, events.Span{Limit: 1})
}

// Last returns the newest record, and whether there is one.
func (s Stream) Last(ctx context.Context) (events.Record, bool, error) {
	return s.one(ctx, events.Span{Back: true, Limit: 1})
}

// At returns the record with a revision, or the zero Record and false.
func (s Stream) At(ctx context.Context, rev uint64) (events.Record, bool, error) {
	r, found, err := s.one(ctx, events.Span{From: rev, Limit: 1})
	// If a deletion hides the revision, the log yields the next visible record instead.
	if !found || r.Rev != rev {
		return events.Record{}, false, err
	}
	return r, true, nil
}

// FirstFact returns the oldest fact. The entry's Fact is nil if there is none, and after an error.
func (s Stream) FirstFact(ctx context.Context) (Entry, error) { return decoded(s.First(ctx)) }

// LastFact returns the newest fact. The entry's Fact is nil if there is none, and after an error.
func (s Stream) LastFact(ctx context.Context) (Entry, error) { return decoded(s.Last(ctx)) }

// Exists reports whether the stream has a record.
func (s Stream) Exists(ctx context.Context) (bool, error) {
	_, found, err := s.First(ctx)
	return found, err
}

func (s Stream) one(ctx context.Context, span events.Span) (events.Record, bool, error) {
	for r, err := range s.log.Read(ctx, s.name, span) {
		if err != nil {
			return events.Record{}, false, s.failure(err)
		}
		return r, true, nil
	}
	return events.Record{}, false, nil
}

func decoded(r events.Record, found bool, err error) (Entry, error) {
	if !found {
		return Entry{}, err
	}
	fact, err := events.Decode(r)
	return Entry{Record: r, Fact: fact}, err
}
