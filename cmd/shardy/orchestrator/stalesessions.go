package orchestrator

import (
	"context"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// staleSessions ends the worker sessions that the log shows as open but no gateway holds.
type staleSessions struct {
	cfg     *Config
	started time.Time // of this process
	policy  *currentPolicy
	model   *readmodel.Model
	host    commander
	gateway *gateway.Gateway
	cluster *clusterNode // nil outside a cluster
}

// run records the disconnection of workers whose orchestrator process crashed and that
// did not reconnect. Nothing else would end those sessions, and lists would show the workers as
// connected forever. It scans once the reconnect grace period after startup has passed, and again
// after each loss of another member, until ctx ends.
func (x *staleSessions) run(ctx context.Context) {
	var lost <-chan struct{}
	if x.cluster != nil {
		lost = x.cluster.lost
	}
	for {
		grace := time.Duration(x.policy.Load().GetReconnectGraceMs()) * time.Millisecond
		if ctxtime.Sleep(ctx, grace) != nil {
			return
		}
		if err := x.end(ctx); err != nil && ctx.Err() == nil {
			x.cfg.Logger.Warn("cannot end stale worker sessions; they are still listed as connected", "error", err)
		}
		select {
		case <-lost:
		case <-ctx.Done():
			return
		}
	}
}

func (x *staleSessions) end(ctx context.Context) error {
	q := readmodel.WorkerQuery{
		States: []readmodel.WorkerState{readmodel.WorkerConnected, readmodel.WorkerDraining, readmodel.WorkerQuarantined},
	}
	for {
		rows, next, err := x.model.Workers(ctx, q)
		if err != nil {
			return err
		}
		for _, w := range rows {
			if !w.Connected || !x.isStale(w) {
				continue
			}
			sessions, _, err := x.model.Sessions(ctx, w.Key, readmodel.Page{Limit: 1})
			if err != nil {
				return err
			}
			for _, s := range sessions {
				// Skip a session that has already ended, or that this process opened since it
				// started, in which case the worker is connecting right now.
				if !s.Ended.IsZero() || w.Node == x.cfg.Node && s.Connected.After(x.started) {
					continue
				}
				if _, err := x.host.Do(ctx, actors.WorkerAddress(w.Key), &eventv1.Command{Kind: &eventv1.Command_DisconnectWorker{
					DisconnectWorker: &eventv1.DisconnectWorker{
						Session: s.ID,
						Why:     "its orchestrator stopped and it did not reconnect",
					},
				}}); err != nil {
					return err
				}
			}
		}
		q.After = next
		if next == "" {
			return nil
		}
	}
}

// isStale reports whether a worker that is listed as connected is in fact not, and this process
// should end its session. Each process ends the sessions of its own gateway. The sessions of
// members that are gone are ended by the oldest member that keeps a read model.
func (x *staleSessions) isStale(w readmodel.Worker) bool {
	if _, _, here := x.gateway.Live(w.Key); here {
		return false
	}
	if x.cluster == nil || w.Node == x.cfg.Node {
		return true
	}
	s, me := x.cluster.member.List()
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
