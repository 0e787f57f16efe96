package host

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The outcomes of one pipeline stage are sent without waiting for the timer when there are
// settleBatch of them, or maxSettleBatch while the pipeline has not answered the previous ones.
const (
	settleBatch    = 128
	maxSettleBatch = 1024
)

// A settlementBatcher combines the outcomes of jobs into one SettleJobs command per pipeline stage.
// It is unrelated to payments on the ledger. Pending outcomes are lost in a crash. That is safe
// because a reloaded pipeline submits the chunks without an outcome again, and their jobs then
// report their verdicts again. Corrections need more; see correctionSender.
//
// On a remote log, a pipeline takes one round trip for each command, and every member sends to it.
// Batches therefore grow while one is unanswered, instead of queueing up behind it.
type settlementBatcher struct {
	tell     func(actors.Address, *eventv1.Command, func(any, error))
	interval time.Duration
	// failed is called when a pipeline has not handled a batch.
	failed func(pipeline string, outcomes int, err error)

	mu         sync.Mutex
	pending    map[stageKey][]*eventv1.SettledJob
	unanswered map[stageKey]int // the number of commands in flight
	timer      *time.Timer      // set while outcomes are pending that wait for no answer
	stopped    bool
}

type stageKey struct {
	pipeline string
	stage    uint32
}

func newSettlementBatcher(h *Host, every time.Duration) *settlementBatcher {
	return &settlementBatcher{
		tell: h.Tell, failed: h.recoverOutcomes, interval: every,
		pending: map[stageKey][]*eventv1.SettledJob{}, unanswered: map[stageKey]int{},
	}
}

// recoverOutcomes reloads a pipeline that has missed some outcomes, so that it asks for them again.
func (h *Host) recoverOutcomes(id string, outcomes int, err error) {
	if h.ctx.Err() != nil || errors.Is(err, ErrStopped) {
		return
	}
	h.cfg.Logger.Error("pipeline did not record the outcomes of its jobs",
		"pipeline", id, "outcomes", outcomes, "error", err)
	if !errors.Is(err, pipeline.ErrNotFound) {
		h.afterFailure(func() { h.reopenOne(actors.PipelineAddress(id), kindReload, func() {}) })
	}
}

func (s *settlementBatcher) add(x actors.SettleChunk) {
	key := stageKey{pipeline: x.Pipeline, stage: x.Stage}
	s.mu.Lock()
	if s.stopped {
		s.mu.Unlock()
		return
	}
	s.pending[key] = append(s.pending[key], x.Job)
	full := s.takeIfFull(key)
	s.mu.Unlock()
	s.send(key, full)
}

// takeIfFull returns the outcomes of a stage if they must be sent now. Otherwise it makes sure that
// the timer or an answer will send them. The caller holds mu.
func (s *settlementBatcher) takeIfFull(key stageKey) []*eventv1.SettledJob {
	n := len(s.pending[key])
	idle := s.unanswered[key] == 0
	if n >= maxSettleBatch || idle && n >= settleBatch {
		return s.take(key)
	}
	if idle && n > 0 && s.timer == nil && !s.stopped {
		s.timer = time.AfterFunc(s.interval, func() { s.sendPending(false) })
	}
	return nil
}

// take removes the outcomes of a stage, which the caller must send. The caller holds mu.
func (s *settlementBatcher) take(key stageKey) []*eventv1.SettledJob {
	jobs := s.pending[key]
	delete(s.pending, key)
	s.unanswered[key]++
	return jobs
}

// flush sends all pending outcomes.
func (s *settlementBatcher) flush() { s.sendPending(true) }

// sendPending sends the outcomes of all stages, or of those that wait for no answer.
func (s *settlementBatcher) sendPending(all bool) {
	due := map[stageKey][]*eventv1.SettledJob{}
	s.mu.Lock()
	s.timer = nil
	for key := range s.pending {
		if all || s.unanswered[key] == 0 {
			due[key] = s.take(key)
		}
	}
	s.mu.Unlock()
	for key, jobs := range due {
		s.send(key, jobs)
	}
}

func (s *settlementBatcher) send(key stageKey, jobs []*eventv1.SettledJob) {
	if len(jobs) == 0 {
		return
	}
	slices.SortStableFunc(jobs, func(a, b *eventv1.SettledJob) int { return int(a.Chunk) - int(b.Chunk) })
	cmd := &eventv1.Command{
		Kind: &eventv1.Command_SettleJobs{SettleJobs: &eventv1.SettleJobs{Stage: key.stage, Jobs: jobs}},
	}
	s.tell(actors.PipelineAddress(key.pipeline), cmd, func(_ any, err error) {
		if err != nil {
			s.failed(key.pipeline, len(jobs), err)
		}
		s.mu.Lock()
		s.unanswered[key]--
		if s.unanswered[key] == 0 {
			delete(s.unanswered, key)
		}
		full := s.takeIfFull(key)
		s.mu.Unlock()
		s.send(key, full)
	})
}

func (s *settlementBatcher) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	if s.timer != nil {
		s.timer.Stop()
	}
}
