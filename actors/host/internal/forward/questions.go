package forward

import (
	"context"
	"errors"
	"sync"
	"time"
)

// ErrNoAnswer is returned if another member does not answer a question in time.
var ErrNoAnswer = errors.New("the cluster member does not respond")

// Questions tracks the questions that this member has sent to others, whose answers have the type T. Unlike
// requests, they are not resent. The zero value is ready for concurrent use.
type Questions[T any] struct {
	mu   sync.Mutex
	last uint64            // the ID of the latest question; guarded by mu
	open map[uint64]chan T // by ID; guarded by mu
}

// Ask calls send with the ID of a new question, and waits up to limit for the answer.
func (q *Questions[T]) Ask(ctx context.Context, limit time.Duration, send func(id uint64)) (none T, err error) {
	id, answer := q.add()
	defer q.remove(id)
	send(id)
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	select {
	case reply := <-answer:
		return reply, nil
	case <-timeout.C:
		return none, ErrNoAnswer
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

func (q *Questions[T]) add() (uint64, chan T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open == nil {
		q.open = map[uint64]chan T{}
	}
	q.last++
	answer := make(chan T, 1)
	q.open[q.last] = answer
	return q.last, answer
}

func (q *Questions[T]) remove(id uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.open, id)
}

// HandleAnswer passes an answer to the call of Ask that waits for it, if there still is one.
func (q *Questions[T]) HandleAnswer(id uint64, reply T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if answer := q.open[id]; answer != nil {
		delete(q.open, id)
		answer <- reply
	}
}
