package host

import (
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// settleBatch is the number of job outcomes of one pipeline stage at which they are sent to the
// pipeline without waiting for the timer.
const settleBatch = 128

// A settlementBatcher combines the outcomes of jobs into one SettleJobs command per pipeline stage.
// It is unrelated to payments on the ledger. Pending outcomes are lost in a crash. That is safe
// because a reloaded pipeline submits the chunks without an outcome again, and their jobs then
// report their verdicts again.
type settlementBatcher struct {
	host     *Host
	interval time.Duration

	mu      sync.Mutex
	pending map[stageKey][]*eventv1.SettledJob
	timer   *time.Timer // set while outcomes are pending
	stopped bool
}

type stageKey struct {
	pipeline string
	stage    uint32
}

func newSettlementBatcher(h *Host, every time.Duration) *settlementBatcher {
	return &settlementBatcher{host: h, interval: every, pending: map[stageKey][]*eventv1.SettledJob{}}
}

func (s *settlementBatcher) add(x actors.SettleChunk) {
	key := stageKey{x.Pipeline, x.Stage}
	s.mu.Lock()
	if s.stopped {
		s.mu.Unlock()
		return
	}
	s.pending[key] = append(s.pending[key], x.Job)
	full := s.pending[key]
	if len(full) < settleBatch {
		full = nil
		if s.timer == nil {
			s.timer = time.AfterFunc(s.interval, s.flush)
		}
	} else {
		delete(s.pending, key)
	}
	s.mu.Unlock()
	if full != nil {
		s.send(key, full)
	}
}

func (s *settlementBatcher) flush() {
	s.mu.Lock()
	pending := s.pending
	s.pending, s.timer = map[stageKey][]*eventv1.SettledJob{}, nil
	s.mu.Unlock()
	for key, jobs := range pending {
		s.send(key, jobs)
	}
}

func (s *settlementBatcher) send(key stageKey, jobs []*eventv1.SettledJob) {
	slices.SortStableFunc(jobs, func(a, b *eventv1.SettledJob) int { return int(a.Chunk) - int(b.Chunk) })
	cmd := &eventv1.Command{Kind: &eventv1.Command_SettleJobs{SettleJobs: &eventv1.SettleJobs{Stage: key.stage, Jobs: jobs}}}
	s.host.Tell(actors.PipelineAddress(key.pipeline), cmd, nil)
}

func (s *settlementBatcher) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	if s.timer != nil {
		s.timer.Stop()
	}
}
