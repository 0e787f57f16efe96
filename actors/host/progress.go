package host

import (
	"context"
	"errors"
	"strings"
	"time"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// progressTimeout limits the wait for the answer to a FindProgress question, and the work on it.
const progressTimeout = 5 * time.Second

// ProgressAt returns the result of Cluster.Progress at another member, for the tree sizes from first to last. It fails
// if that member is unavailable or reports an error.
func (h *Host) ProgressAt(ctx context.Context, address string, first, last uint64) (*clusterv1.ProgressFound, error) {
	found, err := h.member.progress.Ask(ctx, progressTimeout, func(id uint64) {
		h.member.Send(address, &clusterv1.FindProgress{Question: id, FirstSize: first, LastSize: last})
	})
	if found.GetError() != "" {
		return nil, errors.New(found.Error)
	}
	return found, err
}

// findProgress answers another member's question.
func (m *member) findProgress(question *clusterv1.FindProgress) *clusterv1.ProgressFound {
	h := m.host
	if h.cfg.Cluster.Progress == nil {
		return &clusterv1.ProgressFound{Question: question.Question, Error: "it does not report its progress"}
	}
	ctx, cancel := context.WithTimeout(h.ctx, progressTimeout)
	defer cancel()
	found, err := h.cfg.Cluster.Progress(ctx, question.FirstSize, question.LastSize)
	if err != nil {
		found = &clusterv1.ProgressFound{Error: strings.ToValidUTF8(err.Error(), "?")}
	}
	found.Question = question.Question
	return found
}
