package esdbserver

import (
	"google.golang.org/grpc"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// These constants limit one filtered read. A long scan takes many calls, so that no single call
// takes too long.
const (
	maxScannedEvents = 1 << 15
	maxFoundEvents   = 1 << 10
	maxFoundBytes    = 2 << 20
)

type filteredStream = grpc.GenericServerStream[esdbv1.FilteredReadRequest, esdbv1.ReadResponse]

// readFiltered scans the next part of the whole log. It sends the matching events, followed by a
// checkpoint with the position that the scan reached.
func (s *Server) readFiltered(q *esdbv1.FilteredReadRequest, ss *filteredStream) error {
	if len(q.GetStreams()) > maxPrefixes || len(q.GetTypes()) > maxPrefixes {
		return invalid("a filter may have at most %d prefixes", maxPrefixes)
	}
	ctx := ss.Context()
	if err := s.authorizeRead(ctx, ""); err != nil {
		return err
	}
	access := readAccessCache{s: s, principal: callerOf(ctx)}
	f := events.Filter{Streams: q.GetStreams(), Types: q.GetTypes()}
	at := events.Position(q.GetAfter())
	var p page
	for searched, found, bytes := 0, 0, 0; searched < maxScannedEvents && found < maxFoundEvents && bytes < maxFoundBytes; {
		seen, err := s.pageAll(ctx, &p, at)
		if err != nil {
			return err
		}
		if seen == at {
			break
		}
		at = seen
		searched += len(p.records)
		for _, e := range p.records {
			if !f.Match(e.Stream, e.Type) {
				continue
			}
			ok, err := access.canRead(ctx, e.Stream)
			if err != nil {
				return err
			}
			if !ok {
				continue
			}
			if err := ss.SendMsg(&frame{r: e}); err != nil {
				return err
			}
			found++
			bytes += len(e.Data) + len(e.Meta)
		}
	}
	return ss.SendMsg(&esdbv1.ReadResponse{Content: &esdbv1.ReadResponse_Checkpoint{Checkpoint: positionMessage(at)}})
}
