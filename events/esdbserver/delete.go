package esdbserver

import (
	"context"
	"errors"
	"fmt"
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

// delete soft-deletes a stream: it hides the events, and replaces the stream's metadata with a $tb
// ("truncate before") of softDeleted. As in EventStoreDB, deleting a missing stream is an error
// only if the client expected the stream to exist.
func (s *Server) delete(ctx context.Context, q *esdbv1.DeleteRequest) (*esdbv1.DeleteResponse, error) {
	stream, want, err := s.parseDelete(ctx, q)
	if err != nil {
		return nil, err
	}
	before, err := s.streamInfo(ctx, stream)
	if err != nil {
		return nil, err
	}
	ctx, cancel := s.detachedContext()
	defer cancel()
	err = s.log.Delete(ctx, stream, want)
	var conflict *events.Conflict
	if want == events.Exists && before.deleted && (errors.Is(err, events.ErrNotFound) || errors.As(err, &conflict) && conflict.Got == events.Absent) {
		return nil, streamDeleted(stream)
	}
	if errors.Is(err, events.ErrNotFound) && want != events.Exists {
		s.deletedEmpty.add(stream)
		err = nil
	}
	if err != nil {
		return nil, deleteError("Delete", stream, err)
	}
	if _, ok := metadataOf(stream); ok || len(stream)+len(metadataPrefix) > events.MaxStreamName {
		head, err := s.log.Head(ctx)
		if err != nil {
			return nil, err
		}
		return deletedAt(head), nil
	}
	got, err := s.log.Append(ctx, metadataPrefix+stream, events.Any, events.Draft{
		ID: newUUID(), Type: typeMetadata, JSON: true, Data: fmt.Appendf(nil, `{"$tb":%d}`, softDeleted),
	})
	if err != nil {
		return nil, err
	}
	s.ids.setNotDeleted(stream, false)
	return deletedAt(got.Pos), nil
}

// tombstone deletes a stream permanently.
func (s *Server) tombstone(ctx context.Context, q *esdbv1.DeleteRequest) (*esdbv1.DeleteResponse, error) {
	stream, want, err := s.parseDelete(ctx, q)
	if err != nil {
		return nil, err
	}
	t, ok := s.log.(events.Tombstoner)
	if !ok {
		return nil, events.ErrUnsupported
	}
	got, err := t.Tombstone(ctx, stream, want, events.Draft{ID: newUUID(), Type: typeTombstone, JSON: true, Data: []byte("{}")})
	if err != nil {
		return nil, deleteError("Tombstone", stream, err)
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

func deleteError(op, stream string, err error) error {
	var conflict *events.Conflict
	switch {
	case errors.As(err, &conflict):
		return wrongVersion(op, conflict)
	case errors.Is(err, events.ErrNotFound):
		return wrongVersion(op, &events.Conflict{Stream: stream, Want: events.Exists, Got: events.Absent})
	}
	return withStream(stream, err)
}

func deletedAt(p events.Position) *esdbv1.DeleteResponse {
	return &esdbv1.DeleteResponse{Place: &esdbv1.DeleteResponse_Position{Position: positionMessage(p)}}
}
