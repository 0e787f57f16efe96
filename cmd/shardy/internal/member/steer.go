package member

import (
	"context"
	"log/slog"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/membership"
	"github.com/shardy-network/orchestrator/gateway"
)

const (
	isolationTick = 100 * time.Millisecond
	// balanceTick is longer than the time a worker is given to move, so that each round sees the
	// result of the previous one.
	balanceTick = 6 * time.Second
)

// Steer decides which member the workers of this process should be connected to, until ctx ends.
func Steer(ctx context.Context, m *membership.Membership, gw *gateway.Gateway, logger *slog.Logger) {
	isolation, balance := time.NewTicker(isolationTick), time.NewTicker(balanceTick)
	defer isolation.Stop()
	defer balance.Stop()
	suspended := false
	for {
		select {
		case <-isolation.C:
			switch cause := m.Isolation(); {
			case cause != nil && !suspended:
				logger.Warn("sending workers to other members", "cause", cause, "workers", gw.Stats().Sessions)
				gw.Suspend(cause.Error())
				suspended = true
			case cause == nil && suspended:
				logger.Info("accepting workers again")
				gw.Resume()
				suspended = false
			}
		case <-balance.C:
			rebalance(m, gw, logger)
		case <-ctx.Done():
			return
		}
	}
}

// rebalance carries out this process's part of the plan. It does nothing while any member is
// suspected, unresponsive or cut off from the log.
func rebalance(m *membership.Membership, gw *gateway.Gateway, logger *slog.Logger) {
	list, me := m.List()
	if !list.Has(me) || m.LogUnavailable() > 0 {
		return
	}
	peers, self := m.Peers(), 0
	loads := make([]int, len(list.Members))
	for i, x := range list.Members {
		peer := peers[x.Node]
		switch {
		case x.Run == me:
			self, loads[i] = i, gw.Stats().Sessions
		case x.Doubted || !peer.Heard || peer.LogUnavailable > 0:
			return
		default:
			loads[i] = int(peer.Workers)
		}
	}
	for i, n := range transfers(loads, self) {
		to := list.Members[i]
		if n == 0 || gatewayURL(to) == "" {
			continue
		}
		if asked := gw.Redirect(n, gatewayURL(to)); asked > 0 {
			logger.Info("moving workers to a member that has fewer", "workers", asked, "node", to.Node)
		}
	}
}
