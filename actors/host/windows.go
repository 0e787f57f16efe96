package host

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// resizeWindowsEvery is the interval at which windows are compared with the fleet's capacity.
	resizeWindowsEvery = 250 * time.Millisecond
	// openJobsPerHost bounds the memory for the open jobs of pipelines. The tenants share it as
	// windowLimits says, but each pipeline may have pipeline.Window jobs.
	openJobsPerHost = 1 << 17
)

// A windowSizer adjusts the windows of this host's pipelines to the capacity of the fleet. Each
// window is sized for the whole fleet, so that the dispatcher's priorities and fairness decide how
// pipelines share it. The sizer runs only while some pipeline has chunks that wait for its window.
type windowSizer struct {
	host *Host
	wake chan struct{} // signalled when a pipeline is added to limited

	mu      sync.Mutex
	limited map[string]windowState // the pipelines with unsubmitted chunks, by ID
	// ending holds each other running pipeline that has more than pipeline.Window open jobs.
	ending map[string]endingPipeline
}

type endingPipeline struct {
	tenant string
	open   uint32 // jobs
}

// A windowState holds the properties of a pipeline that its window depends on.
type windowState struct {
	tenant                    string
	window, replicas, minTier uint32
}

func newWindowSizer(h *Host) *windowSizer {
	return &windowSizer{
		host:    h,
		wake:    make(chan struct{}, 1),
		limited: map[string]windowState{},
		ending:  map[string]endingPipeline{},
	}
}

// observe notes the state of a pipeline that was loaded or has changed. It does not block.
func (w *windowSizer) observe(s *pipeline.State) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.limited, s.ID)
	delete(w.ending, s.ID)
	if !s.Unsubmitted() {
		if s.Phase == pipeline.Running && s.Submitted > s.Settled+pipeline.Window {
			w.ending[s.ID] = endingPipeline{tenant: s.Spec.GetTenant(), open: s.Submitted - s.Settled}
		}
		return
	}
	stage := s.Work
	state := windowState{
		tenant:   s.Spec.GetTenant(),
		window:   s.Window,
		replicas: stage.GetPolicy().GetRedundancy(),
		minTier:  stage.GetTemplate().GetMinTier(),
	}
	if stage.GetPolicy().GetInTurn() {
		state.replicas = 1
	}
	w.limited[s.ID] = state
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// run resizes windows until the host is closed.
func (w *windowSizer) run() {
	ctx := w.host.ctx
	for {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return
		}
		for w.resize() {
			if ctxtime.Sleep(ctx, resizeWindowsEvery) != nil {
				return
			}
		}
	}
}

// resize changes the windows that no longer fit the fleet, and waits for the replies, so that an
// outage of the log does not pile up commands. It reports false if there is no window to watch.
func (w *windowSizer) resize() bool {
	h := w.host
	limited, ending := w.snapshot()
	if len(limited) == 0 {
		return false
	}
	demands := windowDemands(limited, ending)
	var reserved int
	stats, err := query(h.ctx, h, func(d *dispatcher) dispatch.Stats {
		for name, demand := range demands {
			demand.weight = int(d.matcher.Weight(name))
		}
		reserved = d.matcher.Reserved()
		return d.matcher.Stats()
	})
	if err != nil {
		return false
	}
	members := w.members()
	limits := windowLimits(members*openJobsPerHost, demands)
	for id, s := range limited {
		// A job that waits for a drawn worker stays open without using its credits.
		credits := creditsFrom(stats, s.minTier) + min(reserved, stats.InFlight)*int(s.replicas)
		window := pipeline.WindowFor(s.window, members*credits, int(s.replicas), limits[s.tenant])
		if window != s.window {
			h.chunks.commandPipeline(id, &eventv1.Command{
				Kind: &eventv1.Command_ChangeWindow{ChangeWindow: &eventv1.ChangeWindow{Window: window}},
			})
		}
	}
	return true
}

// A windowDemand describes the pipelines of one tenant.
type windowDemand struct {
	weight  int
	limited int      // the number of those with unsubmitted chunks
	ending  []uint32 // the open jobs of each of the others
}

func windowDemands(limited map[string]windowState, ending []endingPipeline) map[string]*windowDemand {
	demands := map[string]*windowDemand{}
	of := func(tenant string) *windowDemand {
		if demands[tenant] == nil {
			demands[tenant] = new(windowDemand)
		}
		return demands[tenant]
	}
	for _, s := range limited {
		of(s.tenant).limited++
	}
	for _, p := range ending {
		d := of(p.tenant)
		d.ending = append(d.ending, p.open)
	}
	return demands
}

// windowLimits returns, by tenant, the largest window for its pipelines that have unsubmitted chunks. It divides total
// between tenants by weight, in the way that windowLimit divides it between pipelines, so that a tenant gains nothing
// from having more pipelines.
func windowLimits(total int, demands map[string]*windowDemand) map[string]int {
	left := total
	all := 0
	limited := 0
	for _, d := range demands {
		all += d.weight
		if d.limited > 0 {
			limited += d.weight
			continue
		}
		for _, open := range d.ending {
			left -= int(open)
		}
	}
	limits := map[string]int{}
	for name, d := range demands {
		if d.limited > 0 {
			limits[name] = windowLimit(max(left*d.weight/limited, total*d.weight/all), d.limited, d.ending)
		}
	}
	return limits
}

// windowLimit returns the largest window for each of a tenant's limited pipelines, which have unsubmitted chunks. They
// share what the ending ones leave of total. An ending pipeline may keep its open jobs indefinitely, for example if no
// worker can run them, so each limited one gets at least an equal share, even if the sum then exceeds total.
func windowLimit(total, limited int, ending []uint32) int {
	left := total
	for _, open := range ending {
		left -= int(open)
	}
	return max(left/limited, total/(limited+len(ending)))
}

// snapshot returns the pipelines with unsubmitted chunks, and the ending ones.
// It forgets the pipelines whose shards have moved.
func (w *windowSizer) snapshot() (limited map[string]windowState, ending []endingPipeline) {
	moved := func(id string) bool { return w.host.clustered() && !w.host.Near(actors.PipelineAddress(id)) }
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.limited, func(id string, _ windowState) bool { return moved(id) })
	maps.DeleteFunc(w.ending, func(id string, _ endingPipeline) bool { return moved(id) })
	return maps.Clone(w.limited), slices.Collect(maps.Values(w.ending))
}

// members estimates the size of the cluster from this host's part of the shards. A pipeline's jobs
// are spread over all shards, and each member has about as many workers as this one. If it has
// fewer, it borrows their credits, and its count of tasks in flight includes those.
func (w *windowSizer) members() int {
	h := w.host
	if !h.clustered() {
		return 1
	}
	owned := 0
	for _, s := range h.shards {
		if s.isOwned() {
			owned++
		}
	}
	return (len(h.shards) + owned/2) / max(owned, 1)
}

// creditsFrom returns the number of tasks that workers hold, plus the number that the workers of at
// least the given tier could take in addition.
func creditsFrom(stats dispatch.Stats, minTier uint32) int {
	credits := stats.InFlight
	for _, t := range stats.Tiers {
		if t.Tier >= minTier {
			credits += t.FreeCredits
		}
	}
	return credits
}
