package logread

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/events"
)

// A fixedLog has one stream, whose records are followed by an error unless err is nil.
type fixedLog struct {
	records []events.Record
	err     error
}

// logOf returns a stream with empty facts of the given types. It begins at revision 1, as if after a deletion.
func logOf(types ...string) fixedLog {
	var l fixedLog
	for i, name := range types {
		l.records = append(l.records, events.Record{Draft: events.Draft{Type: name}, Rev: uint64(i + 1)})
	}
	return l
}

func (l fixedLog) Read(_ context.Context, _ string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		records := slices.All(l.records)
		if span.Back {
			records = slices.Backward(l.records)
		}
		for _, r := range records {
			if r.Rev >= span.From && !yield(r, nil) {
				return
			}
		}
		if l.err != nil {
			yield(events.Record{}, l.err)
		}
	}
}

func collect[T any](seq iter.Seq2[T, error]) (all []T, failure error) {
	for v, err := range seq {
		failure = err
		if err == nil {
			all = append(all, v)
		}
	}
	return all, failure
}

func TestConstructorDecidesWhichErrorsMeanEmpty(t *testing.T) {
	ctx := t.Context()
	failures := []error{events.ErrNotFound, events.ErrDeleted, events.ErrUnavailable}
	for tolerated, open := range []func(StreamReader, string) Stream{Required, Optional, Deletable} {
		for i, want := range failures {
			s := open(fixedLog{err: fmt.Errorf("read: %w", want)}, "job-1")
			if i < tolerated {
				want = nil
			}
			got := map[string]error{}
			_, got["Records"] = collect(s.Records(ctx, events.Span{}))
			_, got["Facts"] = collect(s.Facts(ctx, events.Span{}))
			_, got["Entries"] = collect(s.Entries(ctx, events.Span{}))
			_, got["LastFact"] = s.LastFact(ctx)
			_, got["Exists"] = s.Exists(ctx)
			_, _, got["At"] = s.At(ctx, 1)
			for method, err := range got {
				if !errors.Is(err, want) {
					t.Errorf("%s of %+v returned %v, want %v", method, s, err, want)
				}
			}
		}
	}
}

func TestOnlyEntriesContinuesAfterAnUnknownFact(t *testing.T) {
	s := Optional(logOf("JobSubmitted", "FromTheFuture", "TaskVerified"), "job-1")
	facts, err := collect(s.Facts(t.Context(), events.Span{}))
	if len(facts) != 1 || !Undecodable(err) {
		t.Errorf("Facts yielded %v and %v, want one fact and the unknown type", facts, err)
	}
	all, err := collect(s.Entries(t.Context(), events.Span{}))
	if err != nil || len(all) != 3 || all[1].Fact != nil || all[2].Fact == nil {
		t.Errorf("Entries yielded %v and %v, want three entries, the second without a fact", all, err)
	}
}

func TestSingleRecords(t *testing.T) {
	s := Required(logOf("JobSubmitted", "TaskVerified"), "job-1")
	for want, read := range map[string]func(context.Context) (Entry, error){
		"JobSubmitted": s.FirstFact,
		"TaskVerified": s.LastFact,
	} {
		if e, err := read(t.Context()); err != nil || events.TypeOf(e.Fact) != want {
			t.Errorf("read %v and %v, want %s", e, err, want)
		}
	}
	for rev, want := range []bool{false, true, true, false} {
		if _, found, err := s.At(t.Context(), uint64(rev)); err != nil || found != want {
			t.Errorf("At(%d) returned %t and %v, want %t", rev, found, err, want)
		}
	}
}

func TestFoldAppliesFactsInOrder(t *testing.T) {
	s := Required(logOf("JobSubmitted", "TaskVerified"), "job-1")
	got, err := Fold(t.Context(), s, "zero", func(state string, f events.Fact) (string, error) {
		return state + " " + events.TypeOf(f), nil
	})
	if want := "zero JobSubmitted TaskVerified"; err != nil || got != want {
		t.Errorf("Fold returned %q and %v, want %q", got, err, want)
	}
}

func TestCatchUpReturnsTheErrorOfApply(t *testing.T) {
	s := Optional(logOf("JobSubmitted", "JobCancelled", "JobRequeued"), "job-1")
	var seen []uint64
	err := s.CatchUp(t.Context(), 2, func(e Entry) error {
		seen = append(seen, e.Rev)
		return events.ErrNotFound // It must not be mistaken for a missing stream.
	})
	if !errors.Is(err, events.ErrNotFound) || !slices.Equal(seen, []uint64{2}) {
		t.Errorf("CatchUp applied %v and returned %v, want [2] and the error", seen, err)
	}
}
