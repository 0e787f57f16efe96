package gateway

import (
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// replyQueue holds the result acknowledgements (TaskSettled messages) that have not been sent yet. Queueing them lets
// one message acknowledge all results that were recorded since the last write. It is safe for concurrent use.
type replyQueue struct {
	*workerConn

	mu      sync.Mutex // guards the fields below; may be acquired with workState.mu held
	started bool       // Welcome has been sent, which no reply may precede
	stopped bool       // the session has ended
	queued  replyBatch
}

// start allows replies to be sent. The caller must wake the connection's writer afterwards.
func (q *replyQueue) start() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.started = true
}

// stop makes the queue drop further replies.
func (q *replyQueue) stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = true
}

// A replyBatch holds the replies for one write.
type replyBatch struct {
	recorded []uint64                // tokens of recorded results
	other    []*workerv1.TaskSettled // replies with any other outcome
}

// take empties the queue and returns its contents. It returns nothing before start.
func (q *replyQueue) take() replyBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.started {
		return replyBatch{}
	}
	queued := q.queued
	q.queued = replyBatch{}
	return queued
}

// messages returns the replies as messages. Recorded results come last, with up to wire.MaxTokens in each message.
func (b replyBatch) messages() []*workerv1.TaskSettled {
	messages := b.other
	for tokens := range slices.Chunk(b.recorded, wire.MaxTokens) {
		messages = append(messages, &workerv1.TaskSettled{
			Tokens: tokens, Outcome: workerv1.TaskOutcome_TASK_OUTCOME_RECORDED, AtUs: time.Now().UnixMicro(),
		})
	}
	return messages
}

// addRecorded queues the acknowledgement that a result has been recorded.
func (q *replyQueue) addRecorded(token uint64) { queueReply(q, &q.queued.recorded, token) }

// addNotRecorded queues a reply that explains why a result was not recorded.
func (q *replyQueue) addNotRecorded(m *workerv1.TaskSettled) { queueReply(q, &q.queued.other, m) }

// maxUnsentReplies limits the replies to stale results that wait for the connection's writer. It is
// far above the number of tasks that a worker can hold.
const maxUnsentReplies = 4 * wire.MaxTokens

// checkBacklog returns an error if the worker keeps sending results without reading the replies.
func (q *replyQueue) checkBacklog() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if n := len(q.queued.other); n > maxUnsentReplies {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_SLOW_READER,
			"the worker reads too slowly: %d replies are queued for it", n)
	}
	return nil
}

// queueReply appends to one of the lists in q.queued and wakes the connection's writer, unless the session has ended.
func queueReply[T any](q *replyQueue, list *[]T, reply T) {
	q.mu.Lock()
	ended := q.stopped
	if !ended {
		*list = append(*list, reply)
	}
	q.mu.Unlock()
	if !ended {
		q.conn.Kick()
	}
}

// sendReplies sends the queued replies.
func (s *session) sendReplies() {
	for _, m := range s.replies.take().messages() {
		s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskSettled{TaskSettled: m}})
		// A task may have been delivered again while the reply was queued. The worker drops it on reading
		// the reply, and a slot that has ended the attempt would never recall it.
		for _, t := range s.work.inFlightAmong(m.Tokens) {
			s.work.undeliverable(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "the task crossed the reply to its result")
		}
	}
}
