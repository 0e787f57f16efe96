package host

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/internal/forward"
	"github.com/shardy-network/orchestrator/actors/job"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// This file has the questions that the members of a cluster ask each other.

const (
	// explainTimeout is how long another member may take to explain why a job waits.
	explainTimeout = 2 * time.Second
	// findTimeout is how long it may take to look up verdicts, for which its index may have to catch up.
	findTimeout = 5 * time.Second
)

// explain asks the member that owns a job why the job waits.
func (m *member) explain(ctx context.Context, job string) ([]string, error) {
	owner := m.outbox.Owner(m.host.shardOfJob(job))
	if owner == "" {
		return []string{"the cluster member that owned this job is gone, and another member is taking it over"}, nil
	}
	lines, err := m.questions.Ask(ctx, explainTimeout, func(id uint64) {
		m.Send(owner, &clusterv1.Explain{Question: id, Job: job})
	})
	if errors.Is(err, forward.ErrNoAnswer) {
		return []string{"the cluster member that owns this job does not respond"}, nil
	}
	return lines, err
}

// FindVerdictsAt calls Config.FindVerdicts of the cluster member with the given address, which needs rules version 7
// or later. It lets a member without an index of verdicts use that of another one.
func (h *Host) FindVerdictsAt(
	ctx context.Context, address string, keys []job.ReuseKey, current bool,
) ([]string, error) {
	question := &clusterv1.FindVerdicts{Current: current}
	for _, key := range keys {
		question.Keys = append(question.Keys, key[:])
	}
	jobs, err := h.member.questions.Ask(ctx, findTimeout, func(id uint64) {
		question.Question = id
		h.member.Send(address, question)
	})
	if err == nil && len(jobs) != len(keys) {
		return nil, errors.New("the cluster member cannot look up verdicts")
	}
	return jobs, err
}

// findVerdicts answers another member's question. It returns nil if it cannot.
func (m *member) findVerdicts(question *clusterv1.FindVerdicts) []string {
	h := m.host
	if h.cfg.FindVerdicts == nil {
		return nil
	}
	keys := make([]job.ReuseKey, len(question.Keys))
	for i, key := range question.Keys {
		copy(keys[i][:], key)
	}
	ctx, cancel := context.WithTimeout(h.ctx, findTimeout)
	defer cancel()
	jobs, err := h.cfg.FindVerdicts(ctx, keys, question.Current)
	if err != nil {
		h.cfg.Logger.Debug("cannot look up earlier verdicts for another member", "error", err)
		return nil
	}
	return jobs
}
