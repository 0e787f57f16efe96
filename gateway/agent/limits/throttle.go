package limits

import (
	"context"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
)

const (
	// throttlePeriod is short enough that the CPU's temperature and its fan do not follow it.
	throttlePeriod = 100 * time.Millisecond

	// Benchmarks run at full speed, because their result sets the tier for a day, while the share can change at any
	// time. An operator could send them without end, so the exemptions are limited to 1% of the time after a burst.
	exemption         = time.Second
	exemptionBurst    = 20
	exemptionInterval = 100 * exemption
)

// throttle enforces the CPU share by suspending the sandboxes for a part of each period.
func (g *Governor) throttle(ctx context.Context) {
	exemptions := rate.NewLimiter(rate.Every(exemptionInterval), exemptionBurst)
	sleep := func(d time.Duration) { _ = ctxtime.Sleep(ctx, d) } // The loop condition checks ctx.
	exemptBenchmarks := func() {
		for g.benchmarking() && exemptions.Allow() {
			sleep(exemption)
		}
	}
	for ctx.Err() == nil {
		g.mu.Lock()
		share := time.Duration(g.settings.CPUShare)
		reduced := g.plan.pace == sharing.Reduced
		g.mu.Unlock()
		if !reduced {
			sleep(sampleInterval / 2)
			continue
		}
		exemptBenchmarks()
		begin := time.Now()
		sleep(throttlePeriod * share / 100)
		// Timers fire late, so the rest follows the measured time. A far longer one means that the process was stopped.
		worked := min(time.Since(begin), throttlePeriod)
		exemptBenchmarks()
		g.setResting(true)
		sleep(worked * (100 - share) / share)
		g.setResting(false)
	}
}

func (g *Governor) benchmarking() bool {
	return slices.ContainsFunc(g.cfg.Worker.Statuses(), func(s sharing.Status) bool { return s.Benchmarking })
}

func (g *Governor) setResting(resting bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.resting = resting
	g.suspendLocked()
}
