package forward

import (
	"context"
	"sync"
	"time"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// explainTimeout is how long another member may take to explain why a job waits.
const explainTimeout = 2 * time.Second

// Questions tracks the Explain messages that this member has sent to others. Unlike requests, they are not resent. The
// zero value is ready for concurrent use.
type Questions struct {
	mu   sync.Mutex
	last uint64                   // the ID of the latest question; guarded by mu
	open map[uint64]chan []string // by ID; guarded by mu
}

// Explain asks the owner of a job, through send, why the job waits. If the owner does not reply in time, the
// explanation says so.
func (q *Questions) Explain(ctx context.Context, job string, send func(*clusterv1.Explain)) ([]string, error) {
	id, answer := q.add()
	defer q.remove(id)
	send(&clusterv1.Explain{Question: id, Job: job})
	timeout := time.NewTimer(explainTimeout)
	defer timeout.Stop()
	select {
	case lines := <-answer:
		return lines, nil
	case <-timeout.C:
		return []string{"the cluster member that owns this job does not respond"}, nil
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

// HandleExplained passes a reply to the call of Explain that waits for it, if there still is one.
func (q *Questions) HandleExplained(m *clusterv1.Explained) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if answer := q.open[m.Question]; answer != nil {
		delete(q.open, m.Question)
		answer <- m.Lines
	}
}
