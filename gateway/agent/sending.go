package agent

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// resultWindow is the number of queued bytes below which the connection gets another result. The
// others wait in the task table, where they cannot overflow the connection's queue, delay
// acknowledgements, or be sent after their tasks were cancelled.
const resultWindow = 512 << 10

// writeDelay is the longest time for which messages wait to share the write of a result that is expected at once.
// It is far below any deadline for an acknowledgement.
const writeDelay = 5 * time.Millisecond

// writeNow makes the connection write the queued acknowledgements and results.
func (s *session) writeNow() { s.conn.Kick() }

// writeSoon calls writeNow within writeDelay.
func (s *session) writeSoon() {
	if s.writeDue.Swap(true) {
		return
	}
	time.AfterFunc(writeDelay, func() {
		s.writeDue.Store(false)
		s.writeNow()
	})
}

// queueAck adds the acknowledgement of a task to the next write. The caller holds taskTable.mu.
func (s *session) queueAck(token uint64) { s.acks[token] = struct{}{} }

// queueResult adds a task's result to the next write. The caller holds taskTable.mu.
func (s *session) queueResult(it *heldTask) {
	switch {
	case it.queued:
		return
	case it.blockHashes != nil && s.limits.GetBlocks():
		s.large.add(it)
	case s.canResume(it): // The orchestrator keeps its part only briefly.
		s.results = slices.Insert(s.results, 0, it)
	default:
		s.results = append(s.results, it)
	}
	it.queued = true
}

// canResume reports whether the orchestrator has the start of a task's output. The caller holds
// taskTable.mu.
func (s *session) canResume(it *heldTask) bool {
	p := s.partialResult
	return p != nil && bytes.Equal(p.GetSha256(), it.result.GetOutputSha256()) && p.GetSize() <= uint64(len(it.output))
}

// outgoingResult is a result and its payload.
type outgoingResult struct {
	message *workerv1.TaskResult
	payload []byte
}

// gather passes waiting acknowledgements and results to the connection, which calls it before each
// write.
func (s *session) gather() {
	acks, results := s.takeOutgoing()
	for tokens := range slices.Chunk(acks, wire.MaxTokens) {
		s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskAck{TaskAck: &workerv1.TaskAck{Tokens: tokens}}})
	}
	for _, r := range results { // If this fails, the next session sends the results again.
		s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskResult{TaskResult: r.message}}, r.payload)
	}
	if s.agent.cfg.Blocks {
		s.sendBlock()
	}
}

// takeOutgoing returns the tokens to acknowledge, and the results that fit into resultWindow. A
// task whose result is sent needs no acknowledgement.
func (s *session) takeOutgoing() (acks []uint64, results []outgoingResult) {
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
		it.queued = false
		it.sentAt = now
		delete(s.acks, it.assign.GetToken())
		r := outgoingResult{message: it.result, payload: it.output}
		if s.canResume(it) {
			offset := s.partialResult.GetSize()
			r = outgoingResult{message: proto.CloneOf(it.result), payload: it.output[offset:]}
			s.partialResult = nil
			r.message.OutputOffset = offset
		}
		results = append(results, r)
		queued += len(r.payload) + len(r.message.GetProof())
	}
	if m := s.large.next(time.Now()); m != nil {
		results = append(results, outgoingResult{message: m})
	}
	if len(results) > 0 {
		tt.outbox.journal.flush()
	}
	acks = slices.Collect(maps.Keys(s.acks))
	clear(s.acks)
	return acks, results
}
