package host

import (
	"context"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// questions are those to other processes why a job waits.
type questions struct {
	mu   sync.Mutex
	last uint64                   // guarded by mu
	open map[uint64]chan []string // guarded by mu
}

// explainPatience is how long another process may take to say why a job waits.
const explainPatience = 2 * time.Second

// explain asks who dispatches the job: this process, or the one that has its shard.
func (h *Host) explain(ctx context.Context, job string) ([]string, error) {
	to := actors.JobAddress(job)
	if !h.mode.clustered() || h.Near(to) {
		return query(ctx, h, func(d *dispatcher) []string { return d.matcher.Explain(job) })
	}
	owner := h.abroad.owner(h.shardOf(to).index)
	if owner == "" {
		return []string{"the process that had this job is gone, and another one is taking it over"}, nil
	}
	question, answer := h.afar.questions.ask()
	defer h.afar.questions.forget(question)
	h.afar.send(owner, &clusterv1.Explain{Question: question, Job: job})
	late := time.NewTimer(explainPatience)
	defer late.Stop()
	select {
	case lines := <-answer:
		return lines, nil
	case <-late.C:
		return []string{"the process that has this job does not answer"}, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (q *questions) ask() (uint64, chan []string) {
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

func (q *questions) forget(question uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.open, question)
}

// answered hands an answer to who waits for it, if somebody still does.
func (q *questions) answered(m *clusterv1.Explained) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if answer := q.open[m.Question]; answer != nil {
		delete(q.open, m.Question)
		answer <- m.Lines
	}
}

// explainFor answers another process.
func (a *afar) explainFor(from string, m *clusterv1.Explain) {
	lines, err := query(a.host.ctx, a.host, func(d *dispatcher) []string { return d.matcher.Explain(m.Job) })
	if err == nil {
		a.send(from, &clusterv1.Explained{Question: m.Question, Lines: lines})
	}
}
