package agent

import (
	"context"
	"sync"

	"github.com/shardy-network/orchestrator/gateway/agent/pay"
)

// watchPayment runs Config.Payment, if it is set, until stop is called. It outlasts ctx, so that the last payout
// follows the last results.
func (a *Agent) watchPayment(ctx context.Context) (stop func()) {
	if a.cfg.Payment == nil {
		return func() {}
	}
	link := pay.Link{
		HTTP:         a.blobs.client,
		Server:       func() string { return a.gateways.current().base },
		Stop:         func(reason string) { a.SetHold("payment", reason) },
		Log:          a.cfg.Log,
		KeepVerdicts: a.cfg.KeepVerdicts,
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	running.Go(func() { a.cfg.Payment.Run(ctx, link) })
	return func() {
		cancel()
		running.Wait()
	}
}
