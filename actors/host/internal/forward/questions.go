package forward

import (
	"context"
	"errors"
	"sync"
	"time"
)

// ErrNoAnswer is returned if another member does not answer a question in time.
var ErrNoAnswer = errors.New("the cluster member does not respond")

// Questions tracks the questions that this member has sent to others, whose answers are lists of strings. Unlike
// requests, they are not resent. The zero value is ready for concurrent use.
type Questions struct {
	mu   sync.Mutex
	last uint64                   // the ID of the latest question; guarded by mu
	open map[uint64]chan []string // by ID; guarded by mu
}

// Ask calls send with the ID of a new question, and waits up to limit for the answer.
func (q *Questions) Ask(ctx context.Context, limit time.Duration, send func(id uint64)) ([]string, error) {
	id, answer := q.add()
	defer q.remove(id)
	send(id)
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	select {
	case lines := <-answer:
		return lines, nil
	case <-timeout.C:
		return nil, ErrNoAnswer
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (q *Questions) add() (uint64, chan []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open == nil {
		q.open = map[uint64]chan []string{}
	}
	q.last++
	answer := make(chan []string, 1)
	q.open[q.last] = answer
	return q.last, answer
}

func (q *Questions) remove(id uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.open, id)
}

// HandleAnswer passes an answer to the call of Ask that waits for it, if there still is one.
func (q *Questions) HandleAnswer(id uint64, lines []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if answer := q.open[id]; answer != nil {
		delete(q.open, id)
		answer <- lines
	}
}
