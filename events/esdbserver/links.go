package esdbserver

import (
	"context"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// typeLink is the type of an event that refers to another event. Its data has the form
// <revision>@<stream>.
const typeLink = "$>"

// parseLink returns the target of a link event.
func parseLink(l *events.Record) (stream string, rev uint64, ok bool) {
	if l.Type != typeLink {
		return "", 0, false
	}
	number, stream, _ := strings.Cut(string(l.Data), "@")
	rev, err := strconv.ParseUint(number, 10, 63)
	return stream, rev, err == nil && events.CheckStream(stream) == nil
}

// resolve returns the target of a link. It returns nil if the target never existed, was deleted, or
// is hidden by its stream's metadata.
func (s *Server) resolve(ctx context.Context, l *events.Record) (*events.Record, error) {
	stream, rev, ok := parseLink(l)
	if !ok {
		return nil, nil
	}
	r, found, err := logread.Deletable(s.log, stream).At(ctx, rev)
	if !found {
		return nil, err
	}
	w, err := s.streams.visibleRange(ctx, stream)
	if err != nil || !w.contains(&r) {
		return nil, err
	}
	return &r, nil
}

// resolveFor is like resolve, but also returns nil if the caller may not read the target.
func (s *Server) resolveFor(ctx context.Context, principal caller, l *events.Record) (*events.Record, error) {
	r, err := s.resolve(ctx, l)
	if r == nil || err != nil {
		return nil, err
	}
	if ok, err := s.aclAllows(ctx, principal, r.Stream, permRead); !ok || err != nil {
		return nil, err
	}
	return r, nil
}

// linkResponse builds the response for the link l and its target r, which is nil if the link could
// not be resolved.
func linkResponse(r, l *events.Record, text bool) *esdbv1.ReadResponse {
	e := &esdbv1.ReadResponse_ReadEvent{
		Link:     recordedEvent(l, text),
		Position: &esdbv1.ReadResponse_ReadEvent_CommitPosition{CommitPosition: uint64(l.Pos)},
	}
	if r != nil {
		e.Event = recordedEvent(r, text)
	}
	return &esdbv1.ReadResponse{Content: &esdbv1.ReadResponse_Event{Event: e}}
}
