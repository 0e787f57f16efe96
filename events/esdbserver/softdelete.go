package esdbserver

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// Soft deletion follows these rules of EventStoreDB:
//
//  1. A soft delete only writes a mark: metadata whose $tb is softDeleted. The events keep their
//     revisions, so a repeated append is still recognised.
//  2. A stream exists if it has events or metadata. Only a stream that exists can be soft-deleted.
//  3. A soft-deleted stream matches the expectations Any, Absent and its last revision. The
//     expectation Exists fails as it does for a tombstoned stream.
//  4. The next write of events or metadata recreates the stream, and sets $tb to the first revision
//     after the deletion. Nothing else hides the old events, so metadata that later replaces this
//     $tb makes them readable again.
//
// The mark applies to the events that precede it in the log. A stream is therefore recreated by the
// append itself, even if the server stops before it has updated $tb.

// deletedInLog reports whether a soft delete also hides the stream's events in the log itself. The
// server reads system streams without regard to their metadata, and a stream with a very long name
// cannot have metadata.
func deletedInLog(stream string) bool {
	return strings.HasPrefix(stream, "$") || len(stream)+len(metadataPrefix) > events.MaxStreamName
}

// streamState is what the rules need to know about a stream.
type streamState struct {
	meta    streamInfo
	stored  events.Expect // the state in the log: Absent, or At the last revision
	next    uint64        // the revision after the last one in the log, or 0
	first   uint64        // $tb, or the first revision after the mark
	deleted bool          // whether the metadata is a mark that no event follows
}

func (st *streamState) exists() bool { return st.next > 0 || st.meta.exists }

// translate returns the expectation that has in the log the meaning that want has for a client.
func (st *streamState) translate(want events.Expect) (events.Expect, error) {
	switch {
	case want == events.Exists && st.deleted:
		return want, events.ErrDeleted
	case want == events.Exists && st.exists():
		return events.Any, nil // The stream's lock keeps it from being deleted.
	case want == events.Absent && st.deleted:
		return st.stored, nil
	}
	return want, nil
}

// check returns an error unless the stream matches want.
func (st *streamState) check(stream string, want events.Expect) error {
	inLog, err := st.translate(want)
	if err == nil && inLog != events.Any && inLog != st.stored {
		return &events.Conflict{Stream: stream, Want: want, Got: st.stored}
	}
	return err
}

// streamState reads the state of a stream. It returns events.ErrDeleted for a tombstoned stream.
func (s *streamStore) streamState(ctx context.Context, stream string) (st streamState, err error) {
	st.meta, err = s.streamInfo(ctx, stream)
	if err != nil {
		return st, err
	}
	last, ok, err := s.lastRevision(ctx, stream)
	if err != nil {
		return st, err
	}
	if ok {
		st.stored = events.At(last)
		st.next = last + 1
	}
	st.first = st.meta.before
	if st.meta.marked {
		st.first, err = s.firstAfter(ctx, stream, st.meta.pos, st.next)
		st.deleted = st.first == st.next
	}
	return st, err
}

// firstAfter returns the first revision below end whose event follows pos in the log, or end if
// there is none.
func (s *streamStore) firstAfter(ctx context.Context, stream string, pos events.Position, end uint64) (uint64, error) {
	low, high := uint64(0), end
	// The last event is tried first, because usually none follows.
	for mid := end - 1; low < high; mid = low + (high-low)/2 {
		at, err := s.positionOf(ctx, stream, mid)
		if err != nil {
			return 0, err
		}
		if at > pos {
			high = mid
		} else {
			low = mid + 1
		}
	}
	return low, nil
}

// positionOf returns the position of an event, or 0 if the log itself hides it.
func (s *streamStore) positionOf(ctx context.Context, stream string, rev uint64) (events.Position, error) {
	r, _, err := logread.Optional(s.log, stream).At(ctx, rev)
	return r.Pos, err
}

// logExpectation returns the expectation with which the log must execute p.
//
// A log recognises a repeated append by the events at the expected revision. Absent names no
// revision once a stream has been deleted, so it is replaced with the revision that a first attempt
// would have followed. That revision is not the last one, so the log either finds the events there
// or reports a conflict. EventStoreDB lacks this rule: it refuses such a retry, or writes it again
// if the stream has been deleted again.
func (s *streamStore) logExpectation(ctx context.Context, p events.Batch) (events.Expect, error) {
	if p.Want != events.Absent && p.Want != events.Exists {
		return p.Want, nil
	}
	st, err := s.streamState(ctx, p.Stream)
	switch {
	case err != nil:
		return p.Want, err
	case p.Want == events.Exists || len(p.Events) == 0:
		return st.translate(p.Want)
	case !st.deleted && 0 < st.first && st.first < st.next:
		return events.At(st.first - 1), nil
	case !st.deleted:
		return p.Want, nil
	}
	if err := s.ids.load(ctx, s.log); err != nil {
		return p.Want, err
	}
	switch known, rev := s.ids.find(p.Stream, p.Events[:1]); {
	case known == 0:
		return st.translate(p.Want)
	case rev > 0:
		return events.At(rev - 1), nil
	}
	return p.Want, nil
}

// withRecreation returns the events to write for an append. New metadata for a soft-deleted stream
// is followed by a copy that keeps the deleted events hidden; both are written atomically. It
// refuses metadata for a tombstoned stream, and calls beforeMark if the metadata is a mark.
func (s *streamStore) withRecreation(
	ctx context.Context, stream string, drafts []events.Draft,
) ([]events.Draft, error) {
	of, ok := metadataOf(stream)
	if !ok || len(drafts) == 0 {
		return drafts, nil
	}
	st, err := s.streamState(ctx, of)
	if err != nil {
		return nil, err
	}
	if softDeletes(drafts) {
		s.beforeMark(of, &st)
		return drafts, nil
	}
	if !st.meta.marked {
		return drafts, nil
	}
	var data []byte
	if last := drafts[len(drafts)-1]; last.Type == typeMetadata {
		data = last.Data
	}
	d, err := truncatedBefore(data, st.first)
	return append(slices.Clip(drafts), d), err
}

// beforeMark makes later appends look at the metadata of a stream that is about to be marked. The
// stream's lock must be held exclusively.
func (s *streamStore) beforeMark(stream string, st *streamState) {
	s.ids.setNotDeleted(stream, false)
	if st.next == 0 {
		s.deletedEmpty.add(stream)
	}
}

// truncatedBefore returns a metadata event with the given $tb and the other keys of data. Data that
// is not a JSON object has no keys.
func truncatedBefore(data []byte, first uint64) (events.Draft, error) {
	var values map[string]json.RawMessage
	if json.Unmarshal(data, &values) != nil || values == nil {
		values = map[string]json.RawMessage{}
	}
	values["$tb"] = strconv.AppendUint(nil, first, 10)
	data, err := json.Marshal(values)
	return events.Draft{ID: newUUID(), Type: typeMetadata, JSON: true, Data: data}, err
}

// clearDeletedMark runs after an append. If the append has recreated the stream, it updates $tb. To
// save reading the metadata, it skips streams that are known not to be deleted. It also skips a stream
// whose revision 0 the append has just created, unless this server may have deleted the stream while
// it had no events.
func (s *streamStore) clearDeletedMark(ctx context.Context, stream string, created bool) {
	if _, ok := metadataOf(stream); ok || s.ids.isNotDeleted(stream) {
		return
	}
	if created && !s.deletedEmpty.mayContain(stream) {
		s.ids.setNotDeleted(stream, true)
		return
	}
	m, err := s.streamInfo(ctx, stream)
	if err == nil && m.marked {
		err = s.replaceMark(ctx, stream)
	} else if err == nil {
		s.ids.setNotDeleted(stream, true)
	}
	if err != nil {
		s.logger.Warn("failed to clear the deletion mark in the metadata of a stream", "stream", stream, "error", err)
	}
}

// replaceMark sets $tb to the first revision after the mark, if the stream has been recreated.
func (s *streamStore) replaceMark(ctx context.Context, stream string) error {
	st, err := s.streamState(ctx, stream)
	if err != nil || !st.meta.marked || st.deleted {
		return err
	}
	d, err := truncatedBefore(st.meta.data, st.first)
	if err != nil {
		return err
	}
	_, err = s.log.Append(ctx, metadataPrefix+stream, events.At(st.meta.rev), d)
	if errors.Is(err, events.ErrConflict) {
		return nil // Another append has updated the metadata.
	}
	return err
}
