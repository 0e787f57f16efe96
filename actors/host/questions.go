package host

import (
	"context"
	"errors"
	"fmt"
	"strings"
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

// findPaidTimeout limits the wait for the answer to a FindPaid question, and the work on it.
const findPaidTimeout = 2 * time.Second

// PaidBeforeRestoreAt returns the result of Cluster.PaidBeforeRestore at another member. It fails if that member is
// unavailable or cannot tell.
func (h *Host) PaidBeforeRestoreAt(ctx context.Context, address string, jobs []string) (paid []string, err error) {
	return h.member.questions.Ask(ctx, findPaidTimeout, func(id uint64) {
		h.member.Send(address, &clusterv1.FindPaid{Question: id, Jobs: jobs})
	})
}

// answerFindPaid answers another member's question, unless this one cannot tell.
func (m *member) answerFindPaid(from string, question *clusterv1.FindPaid) {
	h := m.host
	find := h.cfg.Cluster.PaidBeforeRestore
	if find == nil {
		return
	}
	ctx, cancel := context.WithTimeout(h.ctx, findPaidTimeout)
	defer cancel()
	paid, err := find(ctx, question.Jobs)
	if err != nil {
		h.cfg.Logger.Debug("cannot tell another member which jobs were paid before the restore", "error", err)
		return
	}
	m.Send(from, &clusterv1.PaidFound{Question: question.Question, Jobs: paid})
}

// queryTimeout limits the wait for the answer to a Query, and the work on it.
const queryTimeout = 5 * time.Second

// QueryAt returns the result of Cluster.Answer at another member. It fails if that member is unavailable, cannot
// answer, or is of an earlier release.
func (h *Host) QueryAt(ctx context.Context, address string, q *clusterv1.Query) (*clusterv1.QueryAnswer, error) {
	answer, err := h.member.queries.Ask(ctx, queryTimeout, func(id uint64) {
		h.member.Send(address, &clusterv1.Query{Question: id, Kind: q.Kind})
	})
	if answer.GetError() != "" {
		return nil, fmt.Errorf("the cluster member cannot answer: %s", answer.Error)
	}
	return answer, err
}

func (m *member) answerQuery(q *clusterv1.Query) *clusterv1.QueryAnswer {
	h := m.host
	if h.cfg.Cluster.Answer == nil {
		return &clusterv1.QueryAnswer{Question: q.Question, Error: "it answers no queries"}
	}
	ctx, cancel := context.WithTimeout(h.ctx, queryTimeout)
	defer cancel()
	answer, err := h.cfg.Cluster.Answer(ctx, q)
	if err != nil {
		answer = &clusterv1.QueryAnswer{Error: strings.ToValidUTF8(err.Error(), "?")}
	}
	answer.Question = q.Question
	return answer
}
