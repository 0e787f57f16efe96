package gateway

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// replyQueue holds the result acknowledgements (TaskSettled messages) that have not been sent yet. Queueing them lets
// one message acknowledge all results that were recorded since the last write. The session's lock guards it.
type replyQueue struct {
	*workerConn
	recorded []uint64                // tokens of recorded results
	other    []*workerv1.TaskSettled // replies of slots with any other outcome
	// unwanted has the results that did not reach a slot. A worker can send any number, so each takes few bytes.
	unwanted []unwantedResult
}

type unwantedResult struct {
	token   uint64
	outcome workerv1.TaskOutcome
}

func newReply(token uint64, outcome workerv1.TaskOutcome) *workerv1.TaskSettled {
	return &workerv1.TaskSettled{Tokens: []uint64{token}, Outcome: outcome, AtUs: time.Now().UnixMicro()}
}

// add queues a reply and wakes the connection's writer. If m is nil, the reply says that the result has been recorded.
func (q *replyQueue) add(token uint64, m *workerv1.TaskSettled) {
	if m == nil {
		q.recorded = append(q.recorded, token)
	} else {
		q.other = append(q.other, m)
	}
	q.conn.Kick()
}

// addUnwanted is like add for a result that was not passed to a slot.
func (q *replyQueue) addUnwanted(token uint64, outcome workerv1.TaskOutcome) {
	q.gw.count.stale.Add(1)
	q.unwanted = append(q.unwanted, unwantedResult{token: token, outcome: outcome})
	q.conn.Kick()
}

// take empties the queue and returns its replies. Recorded results come last, with up to wire.MaxTokens in each
// message.
func (q *replyQueue) take() []*workerv1.TaskSettled {
	var messages []*workerv1.TaskSettled
	for _, r := range q.unwanted {
		messages = append(messages, newReply(r.token, r.outcome))
	}
	messages = append(messages, q.other...)
	for tokens := range slices.Chunk(q.recorded, wire.MaxTokens) {
		messages = append(messages, &workerv1.TaskSettled{
			Tokens: tokens, Outcome: workerv1.TaskOutcome_TASK_OUTCOME_RECORDED, AtUs: time.Now().UnixMicro(),
		})
	}
	q.recorded = nil
	q.other = nil
	q.unwanted = nil
	return messages
}

// maxUnsentReplies limits the replies to stale results that wait for the connection's writer. It is
// far above the number of tasks that a worker can hold.
const maxUnsentReplies = 4 * wire.MaxTokens

// checkBacklog returns an error if the worker keeps sending results without reading the replies.
func (q *replyQueue) checkBacklog() error {
	if n := len(q.other) + len(q.unwanted); n > maxUnsentReplies {
		return wire.Errorf(workerv1.ErrorCode_ERROR_CODE_SLOW_READER,
			"the worker reads too slowly: %d replies are queued for it", n)
	}
	return nil
}

// gather passes the queued replies to the connection, and the tasks that wait for space. The connection calls it before
// each write.
func (s *session) gather() {
	s.work.withTable(func(w *workerEntry) {
		var tokens []uint64
		for _, m := range s.replies.take() {
			s.sendLocked(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskSettled{TaskSettled: m}})
			tokens = append(tokens, m.Tokens...)
		}
		if len(tokens) > 0 || w.table.Blocked() {
			w.step(tasktable.Replied{Tokens: tokens})
		}
	})
}
