package host

import (
	"context"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// The times of a move. Orders wait meanwhile.
const (
	handoverTimeout    = time.Second            // that the owner before has to finish
	retryInterval      = 250 * time.Millisecond // after a shard could not be taken
	maxConcurrentTakes = 32
)

// placer takes the shards that a view gives to this process, and hands over those that it gives to others.
type placer struct {
	host *Host
	wake chan struct{} // a view came, or something is to be tried again

	mu              sync.Mutex
	view            View
	released        map[int]string // shards that the process before has handed over; guarded by mu
	releasedChanged chan struct{}  // closed and renewed when released grows; guarded by mu
}

func newPlacer(h *Host) *placer {
	return &placer{host: h, wake: make(chan struct{}, 1), released: map[int]string{}, releasedChanged: make(chan struct{})}
}

// Place tells a host in a cluster how the shards lie from now on. It does not block.
func (h *Host) Place(v View) {
	p := h.placer
	p.mu.Lock()
	p.view = v
	p.mu.Unlock()
	p.ring()
	h.afar.peers(v.Members)
}

func (p *placer) ring() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

func (p *placer) run() {
	var members []string
	for {
		select {
		case <-p.wake:
		case <-p.host.ctx.Done():
			return
		}
		p.mu.Lock()
		v := p.view
		p.mu.Unlock()
		p.handOver(v)
		p.takeOver(v)
		if anyLeft(members, v.Members) {
			p.remind()
		}
		members = v.Members
	}
}

func anyLeft(before, now []string) bool {
	left := map[string]bool{}
	for _, m := range now {
		left[m] = true
	}
	for _, m := range before {
		if !left[m] {
			return true
		}
	}
	return false
}

// leave hands over what is others' now, and tells the new owners when nothing more will be written.
func (p *placer) handOver(v View) {
	h := p.host
	self := h.system.Address()
	var leaving []*shard
	for i, s := range h.shards {
		if v.Owners[i] != self {
			if s.isOwned() {
				leaving = append(leaving, s)
				s.release()
			}
			h.abroad.place(i, v.Owners[i])
		}
	}
	if len(leaving) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(h.ctx, handoverTimeout)
	defer cancel()
	gone := map[string][]uint32{}
	left := make([]int, 0, len(leaving))
	for _, s := range leaving {
		left = append(left, s.index)
		select {
		case <-s.drainedChan():
			if to := v.Owners[s.index]; to != "" {
				gone[to] = append(gone[to], uint32(s.index))
			}
		case <-ctx.Done(): // the new owner's epoch ends what is still under way
		}
	}
	h.lostShards(left)
	for to, shards := range gone {
		h.afar.send(to, &clusterv1.Released{Shards: shards})
	}
	h.cfg.Logger.Info("handed over shards", "shards", len(leaving))
}

// handedOver notes that the process before has finished with these shards.
func (p *placer) handedOver(from string, shards []uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, i := range shards {
		if int(i) < len(p.host.shards) {
			p.released[int(i)] = from
		}
	}
	close(p.releasedChanged)
	p.releasedChanged = make(chan struct{})
}

// await returns when the shards' owners before have finished, or have had their time.
func (p *placer) awaitHandover(v View, coming []*shard) {
	end := time.NewTimer(handoverTimeout)
	defer end.Stop()
	for {
		p.mu.Lock()
		waits, news := false, p.releasedChanged
		for _, s := range coming {
			before := v.Before[s.index]
			waits = waits || before != "" && p.released[s.index] != before
		}
		p.mu.Unlock()
		if !waits {
			break
		}
		select {
		case <-news:
			continue
		case <-end.C:
		case <-p.host.ctx.Done():
		}
		break
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range coming {
		delete(p.released, s.index)
	}
}

// come takes what is this process's now and reopens its work.
func (p *placer) takeOver(v View) {
	h := p.host
	var coming []*shard
	for i, s := range h.shards {
		if v.Owners[i] != h.system.Address() || s.isOwned() {
			continue
		}
		if !s.canTake() {
			time.AfterFunc(retryInterval, p.ring)
			continue
		}
		coming = append(coming, s)
	}
	if len(coming) == 0 {
		return
	}
	h.counters.taking.Add(1)
	defer h.counters.taking.Add(-1)
	p.awaitHandover(v, coming)
	begin := time.Now()
	taken, err := p.takeAll(coming)
	if err != nil {
		h.cfg.Logger.Warn("shards could not be taken; trying again", "error", err)
		time.AfterFunc(retryInterval, p.ring)
	}
	if len(taken) == 0 {
		return
	}
	open, err := h.cfg.Cluster.Open(h.ctx, events.Position(h.head.Load()))
	if err != nil { // they are taken anew
		if h.ctx.Err() == nil {
			h.cfg.Logger.Warn("open work could not be read; trying again", "error", err)
			time.AfterFunc(retryInterval, p.ring)
		}
		return
	}
	open = h.filterByShards(open, taken)
	if len(open.Jobs) > 0 {
		until := time.Now().Add(h.cfg.ReconnectGrace)
		h.graceEnd.Store(&until)
	}
	for _, s := range taken {
		h.toDispatcher(shardTaken(s.index))
		s.activate()
	}
	h.checks.Allowances.Refresh() // its part of the allowance has grown
	for _, s := range taken {
		h.abroad.home(s.index)
		h.moves.add(s.index, v.Before[s.index])
	}
	h.counters.recovering.Add(int64(len(open.Jobs) + len(open.Pipelines)))
	h.cfg.Logger.Info("took shards", "shards", len(taken), "jobs", len(open.Jobs), "pipelines", len(open.Pipelines),
		"after_ms", time.Since(begin).Milliseconds())
	h.wg.Go(func() { h.reopen(h.ctx, open, kindInternal) })
}

// take writes down that the shards are this process's.
func (p *placer) takeAll(coming []*shard) (taken []*shard, failed error) {
	var mu sync.Mutex
	var all sync.WaitGroup
	limit := make(chan struct{}, maxConcurrentTakes)
	for _, s := range coming {
		limit <- struct{}{}
		all.Go(func() {
			defer func() { <-limit }()
			err := s.take()
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failed = err
				return
			}
			taken = append(taken, s)
		})
	}
	all.Wait()
	return taken, failed
}

// within keeps the work of these shards.
func (h *Host) filterByShards(open Open, shards []*shard) Open {
	in := make([]bool, len(h.shards))
	for _, s := range shards {
		in[s.index] = true
	}
	var kept Open
	for _, id := range open.Jobs {
		if in[h.shardOf(actors.JobAddress(id)).index] {
			kept.Jobs = append(kept.Jobs, id)
		}
	}
	for _, id := range open.Pipelines {
		if in[h.shardOf(actors.PipelineAddress(id)).index] {
			kept.Pipelines = append(kept.Pipelines, id)
		}
	}
	return kept
}

// remind has every pipeline that runs here ask its jobs again how they stand: a process that is gone may have owed it
// their ends.
func (p *placer) remind() {
	h := p.host
	open, err := h.cfg.Cluster.Open(h.ctx, events.Position(h.head.Load()))
	if err != nil {
		return // the next view, or the end of the process
	}
	var mine []*shard
	for _, s := range h.shards {
		if s.isOwned() {
			mine = append(mine, s)
		}
	}
	open = h.filterByShards(Open{Pipelines: open.Pipelines}, mine)
	h.counters.recovering.Add(int64(len(open.Pipelines)))
	h.wg.Go(func() { h.reopen(h.ctx, open, kindReload) })
}

// Near reports whether an entity of this id would be this process's own.
func (h *Host) Near(to actors.Address) bool { return h.shardOf(to).isOwned() }
