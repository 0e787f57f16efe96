package esdbserver

import (
	"context"
	"log/slog"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// A streamStore gives the streams of a log the semantics of EventStoreDB: metadata (metadata.go), soft
// deletion (softdelete.go), and the recognition of repeated appends (write.go). It does not know who
// is calling, so the Server must authorise a request first. It is safe for concurrent use.
type streamStore struct {
	log    events.Log
	logger *slog.Logger

	writeTimeout time.Duration   // Config.CallTimeout
	abort        context.Context // cancelled when Server.Close stops waiting; ends writes in flight
	abortWrites  context.CancelFunc

	locks        streamLocks
	ids          recentIDs
	deletedEmpty streamSet // the streams that were deleted while they had no events; see clearDeletedMark
}

func newStreamStore(log events.Log, writeTimeout time.Duration, logger *slog.Logger) *streamStore {
	s := &streamStore{log: log, logger: logger, writeTimeout: writeTimeout}
	s.abort, s.abortWrites = context.WithCancel(context.Background())
	s.ids.init()
	return s
}

// detachedContext returns a context for a write that continues if its client disconnects. The
// server must learn the outcome in order to recognise a retry. The context ends after CallTimeout,
// or when Close stops waiting.
func (s *streamStore) detachedContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(s.abort, s.writeTimeout)
}
