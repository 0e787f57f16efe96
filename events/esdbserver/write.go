package esdbserver

import (
	"context"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// write appends to one stream and returns the protocol's response. Writing metadata whose $tb is
// softDeleted also deletes the stream that it describes.
func (s *streamStore) write(
	ctx context.Context, stream string, want events.Expect, drafts []events.Draft,
) (*esdbv1.AppendResponse_Success, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if len(drafts) == 0 {
		return s.checkExpectation(ctx, stream, want)
	}
	locks := lockSet{}.with(stream, false)
	s.locks.lock(locks)
	defer s.locks.unlock(locks)
	ctx, cancel := s.detachedContext()
	defer cancel()
	if needsIDs(stream, want) {
		release, err := s.ids.lockAppend(ctx, drafts[0].ID)
		if err != nil {
			return nil, err
		}
		defer release()
		if again, err := s.findDuplicate(ctx, stream, want, drafts); again != nil || err != nil {
			return again, err
		}
	}
	all, err := s.withRecreation(ctx, stream, drafts)
	if err != nil {
		return nil, err
	}
	head, err := s.log.Head(ctx)
	if err != nil {
		return nil, err
	}
	got, err := s.appendToLog(ctx, events.Batch{Stream: stream, Want: want, Events: all})
	if err == nil {
		got, err = s.finishAppend(ctx, stream, drafts, len(all)-len(drafts), head, got)
	}
	if err != nil {
		return nil, err
	}
	return appendSuccess(got.Rev, got.Pos), nil
}

// finishAppend runs after the log has accepted a client's drafts, followed by extra events of the
// server. It returns the revision and position of the client's last event. head is the log's head
// before the append, which reveals a retry.
func (s *streamStore) finishAppend(
	ctx context.Context, stream string, drafts []events.Draft, extra int, head events.Position, got events.Appended,
) (_ events.Appended, err error) {
	got.Rev -= uint64(extra)
	s.ids.add(stream, got.Rev, drafts)
	s.clearDeletedMark(ctx, stream, got.Rev+1 == uint64(len(drafts)) && got.Pos > head)
	if extra > 0 {
		got.Pos, err = s.positionOf(ctx, stream, got.Rev)
	} else if of, ok := metadataOf(stream); ok && softDeletes(drafts) && deletedInLog(of) {
		if err = s.log.Delete(ctx, of, events.Any); errors.Is(err, events.ErrNotFound) {
			err = nil
		}
	}
	return got, err
}

// needsIDs reports whether only the recent IDs can reveal that an append is repeated.
func needsIDs(stream string, want events.Expect) bool {
	return anyRevision(want) || want == events.Absent && deletedInLog(stream)
}

func anyRevision(want events.Expect) bool { return want == events.Any || want == events.Exists }

func appendSuccess(rev uint64, pos events.Position) *esdbv1.AppendResponse_Success {
	a := &esdbv1.AppendResponse_Success{
		Current: &esdbv1.AppendResponse_Success_CurrentRevision{CurrentRevision: rev},
		Place:   &esdbv1.AppendResponse_Success_Position{Position: positionMessage(pos)},
	}
	if pos == 0 {
		a.Place = &esdbv1.AppendResponse_Success_NoPosition{NoPosition: &esdbv1.Empty{}}
	}
	return a
}

// findDuplicate checks whether the events of an append without an expected revision are already
// somewhere in the stream, and if so returns the original response. If only the first few are
// there, it returns a conflict, as EventStoreDB does.
func (s *streamStore) findDuplicate(
	ctx context.Context, stream string, want events.Expect, drafts []events.Draft,
) (*esdbv1.AppendResponse_Success, error) {
	if err := s.ids.load(ctx, s.log); err != nil {
		return nil, err
	}
	known, rev := s.ids.find(stream, drafts)
	if known == 0 {
		return nil, nil
	}
	st, err := s.streamState(ctx, stream)
	switch {
	case err != nil:
		return nil, err
	case want == events.Exists && st.check(stream, want) != nil:
		return nil, nil // The expectation is checked first, so the append will be rejected.
	case known < len(drafts):
		return nil, &events.Conflict{Stream: stream, Want: want, Got: st.stored}
	}
	pos, err := s.positionOf(ctx, stream, rev)
	if err != nil {
		return nil, err
	}
	return appendSuccess(rev, pos), nil
}

// appendToLog appends to one stream. It reads the stream's metadata only if the log alone cannot
// decide whether the expectation holds.
func (s *streamStore) appendToLog(ctx context.Context, p events.Batch) (got events.Appended, err error) {
	tried := p.Want != events.Exists || s.ids.isNotDeleted(p.Stream)
	if tried {
		if got, err = s.log.Append(ctx, p.Stream, p.Want, p.Events...); !errors.Is(err, events.ErrConflict) {
			return got, err
		}
	}
	want, stateErr := s.logExpectation(ctx, p)
	if stateErr != nil {
		return got, stateErr
	}
	if !tried || want != p.Want {
		got, err = s.log.Append(ctx, p.Stream, want, p.Events...)
	}
	return got, asRequested(err, p)
}

// asRequested makes a conflict name the client's expectation instead of its translation.
func asRequested(err error, parts ...events.Batch) error {
	if c, ok := errors.AsType[*events.Conflict](err); ok {
		if i := slices.IndexFunc(parts, func(p events.Batch) bool { return p.Stream == c.Stream }); i >= 0 {
			return &events.Conflict{Stream: c.Stream, Want: parts[i].Want, Got: c.Got}
		}
	}
	return err
}

// checkExpectation handles an append without events, which succeeds if the expectation holds.
func (s *streamStore) checkExpectation(
	ctx context.Context, stream string, want events.Expect,
) (*esdbv1.AppendResponse_Success, error) {
	st, err := s.streamState(ctx, stream)
	if err == nil {
		err = st.check(stream, want)
	}
	if err != nil {
		return nil, err
	}
	last, exists := st.stored.Rev()
	a := appendSuccess(last, 0)
	if !exists {
		a.Current = &esdbv1.AppendResponse_Success_NoStream{NoStream: &esdbv1.Empty{}}
	}
	return a, nil
}

// appendAll appends to several streams atomically. If the log cannot recognise a retry by any of
// the parts, it first checks the recent IDs for a duplicate.
func (s *streamStore) appendAll(ctx context.Context, parts []events.Batch) ([]events.Appended, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var locks lockSet
	for _, p := range parts {
		locks = locks.with(p.Stream, false)
	}
	s.locks.lock(locks)
	defer s.locks.unlock(locks)
	ctx, cancel := s.detachedContext()
	defer cancel()
	if first := firstEvent(parts); first != nil {
		release, err := s.ids.lockAppend(ctx, first.ID)
		if err != nil {
			return nil, err
		}
		defer release()
		if got, err := s.findDuplicates(ctx, parts); got != nil || err != nil {
			return got, err
		}
	}
	head, err := s.log.Head(ctx)
	if err != nil {
		return nil, err
	}
	written, got, err := s.appendAllToLog(ctx, parts)
	if err != nil {
		return nil, err
	}
	for i, p := range parts {
		if len(p.Events) == 0 {
			continue
		}
		got[i], err = s.finishAppend(ctx, p.Stream, p.Events, len(written[i].Events)-len(p.Events), head, got[i])
		if err != nil {
			return nil, err
		}
	}
	return got, nil
}

// appendAllToLog is appendToLog for several streams. It also returns the parts as it wrote them.
func (s *streamStore) appendAllToLog(
	ctx context.Context, parts []events.Batch,
) (written []events.Batch, got []events.Appended, err error) {
	log := s.log.(events.Atomic)
	if !slices.ContainsFunc(parts, func(p events.Batch) bool {
		_, ok := metadataOf(p.Stream)
		return ok || p.Want == events.Exists && !s.ids.isNotDeleted(p.Stream)
	}) {
		if got, err = log.AppendAll(ctx, parts...); !errors.Is(err, events.ErrConflict) {
			return parts, got, err
		}
	}
	written = slices.Clone(parts)
	changed := err == nil
	for i, p := range parts {
		want, err := s.logExpectation(ctx, p)
		if errors.Is(err, events.ErrDeleted) {
			// These calls report ErrDeleted only for a tombstone. A soft-deleted stream is a conflict.
			if _, _, err = s.lastRevision(ctx, p.Stream); err == nil {
				err = &events.Conflict{Stream: p.Stream, Want: p.Want, Got: events.Absent}
			}
		}
		if err == nil {
			written[i].Events, err = s.withRecreation(ctx, p.Stream, p.Events)
		}
		if err != nil {
			return nil, nil, err
		}
		written[i].Want, changed = want, changed || want != p.Want
	}
	if changed {
		got, err = log.AppendAll(ctx, written...)
	}
	return written, got, asRequested(err, parts...)
}

// firstEvent returns the first event of the parts if all that have events need the recent IDs, and
// nil otherwise.
func firstEvent(parts []events.Batch) (first *events.Draft) {
	for _, p := range parts {
		if len(p.Events) == 0 {
			continue
		}
		if !needsIDs(p.Stream, p.Want) {
			return nil
		}
		if first == nil {
			first = &p.Events[0]
		}
	}
	return first
}

func (s *streamStore) findDuplicates(ctx context.Context, parts []events.Batch) ([]events.Appended, error) {
	got := make([]events.Appended, len(parts))
	missing, found := "", false
	for i, p := range parts {
		if len(p.Events) == 0 {
			continue
		}
		a, err := s.findDuplicate(ctx, p.Stream, p.Want, p.Events)
		if err != nil {
			return nil, err
		}
		if a == nil {
			missing = p.Stream
			continue
		}
		found = true
		got[i] = events.Appended{Rev: a.GetCurrentRevision(), Pos: events.Position(a.GetPosition().GetCommitPosition())}
	}
	switch {
	case !found:
		return nil, nil
	case missing != "": // Some parts have been appended before, and others have not.
		last, exists, err := s.lastRevision(ctx, missing)
		if err != nil {
			return nil, err
		}
		conflict := &events.Conflict{Stream: missing, Want: events.Any, Got: events.Absent}
		if exists {
			conflict.Got = events.At(last)
		}
		return nil, conflict
	}
	return got, nil
}
