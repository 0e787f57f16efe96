package orchestrator

import (
	"context"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// endMissing records that workers are gone whose process ended without a word, and who did not come back: nobody else would,
// and lists would show them as connected for ever. It looks once the time is over that workers have after a start, and again
// after each loss of another process, until ctx ends.
func (o *Orchestrator) endStaleSessions(ctx context.Context) {
	var lost <-chan struct{}
	if o.cluster != nil {
		lost = o.cluster.lost
	}
	for {
		wait := time.NewTimer(time.Duration(o.policy.Load().GetReconnectGraceMs()) * time.Millisecond)
		select {
		case <-wait.C:
		case <-ctx.Done():
			wait.Stop()
			return
		}
		if err := o.endSessions(ctx); err != nil && ctx.Err() == nil {
			o.cfg.Logger.Warn("workers that did not come back are still shown as connected", "error", err)
		}
		select {
		case <-lost:
		case <-ctx.Done():
			return
		}
	}
}

func (o *Orchestrator) endSessions(ctx context.Context) error {
	q := readmodel.WorkerQuery{States: []readmodel.WorkerState{readmodel.WorkerConnected, readmodel.WorkerDraining}}
	for {
		rows, next, err := o.model.Workers(ctx, q)
		if err != nil {
			return err
		}
		for _, w := range rows {
			if !w.Connected || !o.isStale(w) {
				continue
			}
			sessions, _, err := o.model.Sessions(ctx, w.Key, readmodel.Page{Limit: 1})
			if err != nil {
				return err
			}
			for _, s := range sessions {
				if !s.Ended.IsZero() || w.Node == o.cfg.Node && s.Connected.After(o.started) { // it is just coming in
					continue
				}
				if _, err := o.host.Do(ctx, actors.WorkerAddress(w.Key), &eventv1.Command{Kind: &eventv1.Command_DisconnectWorker{
					DisconnectWorker: &eventv1.DisconnectWorker{Session: s.ID, Why: "its orchestrator ended, and it did not come back"},
				}}); err != nil {
					return err
				}
			}
		}
		if q.After = next; next == "" {
			return nil
		}
	}
}

// missing reports whether a worker that counts as connected is at no door. Each process answers for its own door, and the
// oldest that keeps lists for those that are gone.
func (o *Orchestrator) isStale(w readmodel.Worker) bool {
	if _, _, here := o.gateway.Live(w.Key); here {
		return false
	}
	if o.cluster == nil || w.Node == o.cfg.Node {
		return true
	}
	s, me := o.member.List()
	if _, there := s.ByNode(w.Node); there {
		return false
	}
	for _, m := range s.Members {
		if !m.Seat.GetLean() {
			return m.Run == me
		}
	}
	return false
}
