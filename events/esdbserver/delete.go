package esdbserver

import (
	"context"
	"errors"
	"hash/maphash"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// A streamSet is a set of stream names in constant memory. It may report a name that was never added. The zero value is
// empty and safe for concurrent use.
type streamSet struct{ bits [1 << 10]atomic.Uint64 }

var streamSetSeed = maphash.MakeSeed()

func (s *streamSet) bit(stream string) (*atomic.Uint64, uint64) {
	hash := maphash.String(streamSetSeed, stream)
	return &s.bits[hash/64%uint64(len(s.bits))], 1 << (hash % 64)
}

func (s *streamSet) add(stream string) {
	word, bit := s.bit(stream)
	word.Or(bit)
}

func (s *streamSet) mayContain(stream string) bool {
	word, bit := s.bit(stream)
	return word.Load()&bit != 0
}

// delete soft-deletes a stream by the rules in softdelete.go. The mark replaces all of the stream's
// metadata.
func (s *Server) delete(ctx context.Context, q *esdbv1.DeleteRequest) (*esdbv1.DeleteResponse, error) {
	stream, want, err := s.parseDelete(ctx, q)
	if err != nil {
		return nil, err
	}
	pos, err := s.streams.lockAndSoftDelete(stream, want)
	if err != nil {
		return nil, deleteError("Delete", stream, want, err)
	}
	return deletedAt(pos), nil
}

// lockAndSoftDelete waits for the appends to a stream, and then soft-deletes it. Like an append, it
// continues if its client disconnects.
func (s *streamStore) lockAndSoftDelete(stream string, want events.Expect) (events.Position, error) {
	locks := lockSet{}.with(stream, true)
	s.locks.lock(locks)
	defer s.locks.unlock(locks)
	ctx, cancel := s.detachedContext()
	defer cancel()
	return s.softDelete(ctx, stream, want)
}

// softDelete requires the stream's lock to be held exclusively.
func (s *streamStore) softDelete(ctx context.Context, stream string, want events.Expect) (events.Position, error) {
	st, err := s.streamState(ctx, stream)
	if err != nil {
		return 0, err
	}
	if !st.exists() {
		return 0, &events.Conflict{Stream: stream, Want: want, Got: events.Absent}
	}
	if want, err = st.translate(want); err != nil {
		return 0, err
	}
	s.beforeMark(stream, &st)
	if !deletedInLog(stream) {
		return s.writeMark(ctx, stream, want, &st)
	}
	if err := s.log.Delete(ctx, stream, want); err != nil && !errors.Is(err, events.ErrNotFound) {
		return 0, err
	}
	if _, ok := metadataOf(stream); ok || len(stream)+len(metadataPrefix) > events.MaxStreamName {
		return s.log.Head(ctx)
	}
	return s.writeMark(ctx, stream, events.Any, &st)
}

// writeMark marks a stream as deleted if it matches want, which is an expectation for the log.
func (s *streamStore) writeMark(
	ctx context.Context, stream string, want events.Expect, st *streamState,
) (events.Position, error) {
	mark, err := truncatedBefore(nil, softDeleted)
	if err != nil {
		return 0, err
	}
	// The log link appends without the stream's lock, but it is offered only for an atomic log.
	if log, ok := s.log.(events.Atomic); ok {
		got, err := log.AppendAll(ctx, events.Batch{Stream: stream, Want: want},
			events.Batch{Stream: metadataPrefix + stream, Want: events.Any, Events: []events.Draft{mark}})
		if err != nil {
			return 0, err
		}
		return got[1].Pos, nil
	}
	if err := st.check(stream, want); err != nil {
		return 0, err
	}
	got, err := s.log.Append(ctx, metadataPrefix+stream, events.Any, mark)
	return got.Pos, err
}

// tombstone deletes a stream permanently.
func (s *Server) tombstone(ctx context.Context, q *esdbv1.DeleteRequest) (*esdbv1.DeleteResponse, error) {
	stream, want, err := s.parseDelete(ctx, q)
	if err != nil {
		return nil, err
	}
	return s.streams.writeTombstone(ctx, stream, want)
}

// writeTombstone waits for the appends to a stream, and then deletes it permanently.
func (s *streamStore) writeTombstone(
	ctx context.Context, stream string, want events.Expect,
) (*esdbv1.DeleteResponse, error) {
	t, ok := s.log.(events.Tombstoner)
	if !ok {
		return nil, events.ErrUnsupported
	}
	locks := lockSet{}.with(stream, true)
	s.locks.lock(locks)
	defer s.locks.unlock(locks)
	inLog, err := s.logExpectation(ctx, events.Batch{Stream: stream, Want: want})
	if err != nil {
		return nil, withStream(stream, err)
	}
	got, err := t.Tombstone(ctx, stream, inLog, events.Draft{
		ID:   newUUID(),
		Type: typeTombstone,
		JSON: true,
		Data: []byte("{}"),
	})
	if err != nil {
		return nil, deleteError("Tombstone", stream, want, err)
	}
	return deletedAt(got.Pos), nil
}

func (s *Server) parseDelete(ctx context.Context, q *esdbv1.DeleteRequest) (string, events.Expect, error) {
	stream := nameOf(q.GetOptions().GetStreamIdentifier())
	if err := s.authorizeWrite(ctx, stream, permDelete); err != nil {
		return "", events.Expect{}, err
	}
	want, err := expectOf(q.GetOptions())
	return stream, want, err
}

func deleteError(op, stream string, want events.Expect, err error) error {
	if c, ok := errors.AsType[*events.Conflict](err); ok {
		return wrongVersion(op, &events.Conflict{Stream: stream, Want: want, Got: c.Got})
	}
	return withStream(stream, err)
}

func deletedAt(p events.Position) *esdbv1.DeleteResponse {
	return &esdbv1.DeleteResponse{Place: &esdbv1.DeleteResponse_Position{Position: positionMessage(p)}}
}
