package gateway

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// replyQueue holds the result acknowledgements (TaskSettled messages) that have not been sent yet. Queueing them lets
// one message acknowledge all results that were recorded since the last write. The session's mu guards all fields.
type replyQueue struct {
	recorded []uint64                // tokens of recorded results
	other    []*workerv1.TaskSettled // replies with any other outcome
}

// take empties the queue and returns its contents.
func (q *replyQueue) take() replyQueue {
	queued := *q
	*q = replyQueue{}
	return queued
}

// messages returns the replies as messages. Recorded results come last, with up to wire.MaxTokens in each message.
func (q replyQueue) messages() []*workerv1.TaskSettled {
	messages := q.other
	for tokens := range slices.Chunk(q.recorded, wire.MaxTokens) {
		messages = append(messages, &workerv1.TaskSettled{
			Tokens: tokens, Outcome: workerv1.TaskOutcome_TASK_OUTCOME_RECORDED, AtUs: time.Now().UnixMicro(),
		})
	}
	return messages
}

// replyRecorded queues the acknowledgement that a result has been recorded.
func (s *session) replyRecorded(token uint64) { queueReply(s, &s.replies.recorded, token) }

// replyNotRecorded queues a reply that explains why a result was not recorded.
func (s *session) replyNotRecorded(m *workerv1.TaskSettled) { queueReply(s, &s.replies.other, m) }

// maxUnsentReplies limits the replies to stale results that wait for the connection's writer. It is
// far above the number of tasks that a worker can hold.
const maxUnsentReplies = 4 * wire.MaxTokens

// checkReplyBacklog returns an error if the worker keeps sending results without reading the replies.
func (s *session) checkReplyBacklog() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.replies.other); n > maxUnsentReplies {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_SLOW_READER, "the worker reads too slowly: %d replies are queued for it", n)
	}
	return nil
}

// queueReply appends to one of the lists in s.replies and wakes the connection's writer, unless the session has ended.
func queueReply[T any](s *session, list *[]T, reply T) {
	s.mu.Lock()
	ended := s.ended
	if !ended {
		*list = append(*list, reply)
	}
	s.mu.Unlock()
	if !ended {
		s.conn.Kick()
	}
}

// sendReplies sends the queued replies.
func (s *session) sendReplies() {
	s.mu.Lock()
	if !s.welcomed {
		s.mu.Unlock()
		return
	}
	queued := s.replies.take()
	s.mu.Unlock()
	for _, m := range queued.messages() {
		s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskSettled{TaskSettled: m}})
		// A task may have been delivered again while the reply was queued. The worker drops it on reading
		// the reply, and a slot that has ended the attempt would never recall it.
		for _, t := range s.inFlightAmong(m.Tokens) {
			s.undeliverable(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "the task crossed the reply to its result")
		}
	}
}

// inFlightAmong returns the tasks in flight that have one of the tokens.
func (s *session) inFlightAmong(tokens []uint64) (found []actors.Task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, token := range tokens {
		if t := s.tasks.get(token); t != nil {
			found = append(found, t.Task)
		}
	}
	return found
}
