package server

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

// Steer redirects this process's workers to other members until ctx ends. It sends all of them away
// while the process is isolated from its cluster, and otherwise moves some periodically to even out
// the number of workers per member.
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

// rebalance redirects the workers that [transfers] assigns from this process to other members. It
// does nothing while any member is suspected to have failed, is unresponsive, or is cut off from
// the log.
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
