package agent

import (
	"maps"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// resultWindow is the number of queued bytes below which the connection gets another result. The
// others wait in the task table, where they cannot overflow the connection's queue, delay
// acknowledgements, or be sent after their tasks were cancelled.
const resultWindow = 512 << 10

// queueAck schedules the acknowledgement of a task. The caller holds taskTable.mu.
func (s *session) queueAck(token uint64) {
	s.acks[token] = struct{}{}
	s.conn.Kick()
}

// queueResult schedules the sending of a task's result. The caller holds taskTable.mu.
func (s *session) queueResult(it *heldTask) {
	if !it.queued {
		it.queued = true
		s.results = append(s.results, it)
		s.conn.Kick()
	}
}

// gather passes waiting acknowledgements and results to the connection, which calls it before each
// write.
func (s *session) gather() {
	acks, results := s.takeOutgoing()
	for tokens := range slices.Chunk(acks, wire.MaxTokens) {
		s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskAck{TaskAck: &workerv1.TaskAck{Tokens: tokens}}})
	}
	for result := range slices.Chunk(results, 2) {
		if s.conn.Send(result...) != nil {
			_ = s.conn.Close() // The next session sends the result again.
			return
		}
	}
}

// takeOutgoing returns the tokens to acknowledge, and the message and payload of each result that
// fits into resultWindow. A task whose result is sent needs no acknowledgement.
func (s *session) takeOutgoing() (acks []uint64, results [][]byte) {
	tt := s.agent.tasks
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if tt.session != s {
		return nil, nil
	}
	for queued, now := s.conn.Queued(), time.Now(); len(s.results) > 0 && queued < resultWindow; {
		it := s.results[0]
		s.results[0] = nil
		s.results = s.results[1:]
		if it.cancelled {
			continue
		}
		it.queued, it.sentAt = false, now
		delete(s.acks, it.assign.GetToken())
		results = append(results, it.meta, it.output)
		queued += len(it.meta) + len(it.output)
	}
	acks = slices.Collect(maps.Keys(s.acks))
	clear(s.acks)
	return acks, results
}
