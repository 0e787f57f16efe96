package esdbserver

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// detachedContext returns a context for a write that continues if its client disconnects. The
// server must learn the outcome in order to recognise a retry. The context ends after CallTimeout,
// or when Close stops waiting.
func (s *Server) detachedContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(s.abort, s.cfg.CallTimeout)
}

// write appends to one stream and returns the protocol's response. Writing metadata whose $tb is
// softDeleted also deletes the stream that it describes.
func (s *Server) write(ctx context.Context, stream string, want events.Expect, drafts []events.Draft) (*esdbv1.AppendResponse_Success, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if len(drafts) == 0 {
		return s.checkExpectation(ctx, stream, want)
	}
	ctx, cancel := s.detachedContext()
	defer cancel()
	if anyRevision(want) {
		release, err := s.ids.lockAppend(ctx, drafts[0].ID)
		if err != nil {
			return nil, err
		}
		defer release()
		if again, err := s.findDuplicate(ctx, stream, want, drafts); again != nil || err != nil {
			return again, err
		}
	}
	got, err := s.appendToLog(ctx, stream, want, drafts)
	if err != nil {
		return nil, err
	}
	s.ids.add(stream, got.Rev, drafts)
	s.clearDeletedMark(ctx, stream, got.Rev+1-uint64(len(drafts)))
	if of, ok := metadataOf(stream); ok && softDeletes(drafts) {
		if err := s.log.Delete(ctx, of, events.Any); err != nil && !errors.Is(err, events.ErrNotFound) {
			return nil, err
		}
		s.ids.setNotDeleted(of, false)
	}
	return appendSuccess(got.Rev, got.Pos), nil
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
func (s *Server) findDuplicate(ctx context.Context, stream string, want events.Expect, drafts []events.Draft) (*esdbv1.AppendResponse_Success, error) {
	if err := s.ids.load(ctx, s.log); err != nil {
		return nil, err
	}
	known, rev := s.ids.find(stream, drafts)
	if known == 0 {
		return nil, nil
	}
	last, exists, err := s.lastRevision(ctx, stream)
	switch {
	case err != nil:
		return nil, err
	case !exists && want == events.Exists:
		return nil, nil // The log will reject the append.
	case known < len(drafts):
		got := events.Absent
		if exists {
			got = events.At(last)
		}
		return nil, &events.Conflict{Stream: stream, Want: want, Got: got}
	}
	pos := events.Position(0) // A deleted event no longer has a position.
	for r, err := range s.log.Read(ctx, stream, events.Span{From: rev, Limit: 1}) {
		if err != nil && !errors.Is(err, events.ErrNotFound) {
			return nil, err
		}
		if err == nil && r.Rev == rev {
			pos = r.Pos
		}
	}
	return appendSuccess(rev, pos), nil
}

// appendToLog appends to one stream, with EventStoreDB's semantics for the expectation
// events.Exists.
func (s *Server) appendToLog(ctx context.Context, stream string, want events.Expect, drafts []events.Draft) (events.Appended, error) {
	got, err := s.log.Append(ctx, stream, want, drafts...)
	var conflict *events.Conflict
	if want != events.Exists || !errors.As(err, &conflict) || conflict.Got != events.Absent {
		return got, err
	}
	m, infoErr := s.streamInfo(ctx, stream)
	switch {
	case infoErr != nil:
		return got, infoErr
	case m.deleted: // EventStoreDB distinguishes a deleted stream from one that never existed.
		return got, events.ErrDeleted
	case m.exists: // EventStoreDB treats a stream that has only metadata as existing.
		return s.log.Append(ctx, stream, events.Absent, drafts...)
	}
	return got, err
}

// clearDeletedMark runs after an append whose first event has the revision first. If the stream's
// metadata still marks it as soft-deleted, it updates the metadata. To save reading the metadata,
// it skips streams that are known not to be deleted. It also skips an append at revision 0, unless
// this server may have deleted the stream while it had no events.
func (s *Server) clearDeletedMark(ctx context.Context, stream string, first uint64) {
	if _, ok := metadataOf(stream); ok || first == 0 && !s.deletedEmpty.mayContain(stream) || s.ids.isNotDeleted(stream) {
		return
	}
	m, err := s.streamInfo(ctx, stream)
	if err == nil && m.deleted {
		err = s.revive(ctx, stream, m)
	}
	if err != nil {
		s.cfg.Logger.Warn("failed to clear the deletion mark in the metadata of a stream", "stream", stream, "error", err)
		return
	}
	s.ids.setNotDeleted(stream, true)
}

// revive updates the metadata of a soft-deleted stream that has events again. It sets $tb
// ("truncate before") to the revision of the first new event.
func (s *Server) revive(ctx context.Context, stream string, m streamInfo) error {
	values := map[string]json.RawMessage{}
	if err := json.Unmarshal(m.data, &values); err != nil {
		return err
	}
	for r, err := range s.log.Read(ctx, stream, events.Span{Limit: 1}) {
		if errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrDeleted) {
			return nil // The stream has been deleted again.
		}
		if err != nil {
			return err
		}
		begin, err := json.Marshal(r.Rev)
		if err != nil {
			return err
		}
		values["$tb"] = begin
	}
	data, err := json.Marshal(values)
	if err != nil {
		return err
	}
	_, err = s.log.Append(ctx, metadataPrefix+stream, events.At(m.rev), events.Draft{ID: newUUID(), Type: typeMetadata, JSON: true, Data: data})
	if errors.Is(err, events.ErrConflict) {
		return nil // Another call has updated the metadata.
	}
	return err
}

// checkExpectation handles an append without events, which succeeds if the expectation holds.
func (s *Server) checkExpectation(ctx context.Context, stream string, want events.Expect) (*esdbv1.AppendResponse_Success, error) {
	last, exists, err := s.lastRevision(ctx, stream)
	if err != nil {
		return nil, err
	}
	got := events.Absent
	if exists {
		got = events.At(last)
	}
	if want != events.Any && want != got && (want != events.Exists || !exists) {
		return nil, &events.Conflict{Stream: stream, Want: want, Got: got}
	}
	a := appendSuccess(last, 0)
	if !exists {
		a.Current = &esdbv1.AppendResponse_Success_NoStream{NoStream: &esdbv1.Empty{}}
	}
	return a, nil
}

// appendAll appends to several streams atomically. If no part has an expected revision, it first
// checks the recent IDs for a duplicate.
func (s *Server) appendAll(ctx context.Context, parts []events.Batch) ([]events.Appended, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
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
	got, err := s.log.(events.Atomic).AppendAll(ctx, parts...)
	if err != nil {
		return nil, err
	}
	for i, p := range parts {
		if len(p.Events) > 0 {
			s.ids.add(p.Stream, got[i].Rev, p.Events)
			s.clearDeletedMark(ctx, p.Stream, got[i].Rev+1-uint64(len(p.Events)))
		}
	}
	return got, nil
}

// firstEvent returns the first event of the parts if they all accept any revision, and nil
// otherwise.
func firstEvent(parts []events.Batch) (first *events.Draft) {
	for i := range parts {
		if !anyRevision(parts[i].Want) {
			return nil
		}
		if first == nil && len(parts[i].Events) > 0 {
			first = &parts[i].Events[0]
		}
	}
	return first
}

func (s *Server) findDuplicates(ctx context.Context, parts []events.Batch) ([]events.Appended, error) {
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
