package eventstest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"iter"
	"strings"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/events"
)

// RunShared runs the conformance suite on a log that is not empty and that others may write to. Each
// subtest calls open for a new client of that log, which must implement [events.Backward].
//
// The suite writes only to streams whose names begin with "shardytest-" and a random text, and deletes
// them at the end. It omits atomic appends, staged blobs and tombstones.
func RunShared(t *testing.T, open func(t *testing.T) events.Log) {
	var written sync.Map
	runCases(t, streamCases, func(t *testing.T) events.Log {
		l := open(t)
		head, err := l.Head(timeoutCtx(t))
		if err != nil {
			t.Fatalf("head: %v", errors.Join(err, l.Close()))
		}
		return &section{Log: l, prefix: "shardytest-" + rand.Text() + "-", start: head, written: &written}
	})
	l := open(t)
	defer l.Close()
	for name := range written.Range {
		if err := l.Delete(timeoutCtx(t), name.(string), events.Any); err != nil && !errors.Is(err, events.ErrNotFound) {
			t.Errorf("delete %.80s: %v", name, err)
		}
	}
}

// section presents the streams with one prefix as a log that was empty at first. Positions are those
// of the whole log.
type section struct {
	events.Log
	prefix  string
	start   events.Position // the head of the log before the first append to the section
	written *sync.Map       // its keys are the full names of the streams with events
}

func isShared(l events.Log) bool {
	_, ok := l.(*section)
	return ok
}

// isHead reports whether head can be the head of the log when the test's last event is at last.
func isHead(l events.Log, head, last events.Position) bool {
	return head == last || head > last && isShared(l)
}

// longestName returns the length of the longest stream name that a test can use.
func longestName(l events.Log) int {
	if s, ok := l.(*section); ok {
		return events.MaxStreamName - len(s.prefix)
	}
	return events.MaxStreamName
}

// fullName leaves the empty name alone, so that the log refuses it.
func (s *section) fullName(stream string) string {
	if stream == "" {
		return ""
	}
	return s.prefix + stream
}

// own removes the prefix from a record's stream, and reports whether it had one.
func (s *section) own(r *events.Record) (ok bool) {
	r.Stream, ok = strings.CutPrefix(r.Stream, s.prefix)
	return ok
}

func (s *section) filter(f events.Filter) events.Filter {
	full := events.Filter{Types: f.Types}
	for _, prefix := range f.Streams {
		full.Streams = append(full.Streams, s.prefix+prefix)
	}
	return full
}

func (s *section) shorten(err error) error {
	if c, ok := errors.AsType[*events.Conflict](err); ok {
		c.Stream = strings.TrimPrefix(c.Stream, s.prefix)
	}
	return err
}

func (s *section) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	at, err := s.Log.Append(ctx, s.fullName(stream), want, evs...)
	if err == nil {
		s.written.Store(s.fullName(stream), nil)
	}
	return at, s.shorten(err)
}

func (s *section) Delete(ctx context.Context, stream string, want events.Expect) error {
	return s.shorten(s.Log.Delete(ctx, s.fullName(stream), want))
}

func (s *section) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return s.ownRecords(s.Log.Read(ctx, s.fullName(stream), span))
}

func (s *section) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return s.ownRecords(s.Log.ReadAll(ctx, cmp.Or(after, s.start), s.filter(f)))
}

func (s *section) ownRecords(records iter.Seq2[events.Record, error]) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range records {
			if (err != nil || s.own(&r)) && !yield(r, err) {
				return
			}
		}
	}
}

// ReadAllBack applies the filter itself, because it must see the start of the section to avoid reading
// the whole log.
func (s *section) ReadAllBack(ctx context.Context, before events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range s.Log.(events.Backward).ReadAllBack(ctx, before, events.Filter{Types: []string{""}}) {
			if err == nil && r.Pos <= s.start {
				return
			}
			if (err != nil || s.own(&r) && f.Match(r.Stream, r.Type)) && !yield(r, err) {
				return
			}
		}
	}
}

func (s *section) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		for tick, err := range s.Log.Tail(ctx, cmp.Or(after, s.start), s.filter(f)) {
			if tick.Event != nil && !s.own(tick.Event) {
				tick.Event = nil
			}
			if !yield(tick, err) {
				return
			}
		}
	}
}
