package gateway

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// thank queues the news that a result is recorded.
func (s *session) replyRecorded(token uint64) { queue(s, &s.thanks, token) }

// decline queues why a result is not.
func (s *session) replyNotRecorded(m *workerv1.TaskSettled) { queue(s, &s.declined, m) }

func queue[T any](s *session, answers *[]T, answer T) {
	s.mu.Lock()
	ended := s.ended
	if !ended {
		*answers = append(*answers, answer)
	}
	s.mu.Unlock()
	if !ended {
		s.conn.Kick()
	}
}

// gather sends the answers that are queued, all thanks in one message. The connection asks before each write.
func (s *session) sendReplies() {
	s.mu.Lock()
	if !s.welcomed {
		s.mu.Unlock()
		return
	}
	answers, thanks := s.declined, s.thanks
	s.declined, s.thanks = nil, nil
	s.mu.Unlock()
	for tokens := range slices.Chunk(thanks, wire.MaxTokens) {
		answers = append(answers, &workerv1.TaskSettled{
			Tokens: tokens, Outcome: workerv1.TaskOutcome_TASK_OUTCOME_RECORDED, AtUs: time.Now().UnixMicro(),
		})
	}
	for _, m := range answers {
		s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskSettled{TaskSettled: m}})
	}
}
