// Package placement moves shards to and from this member of a cluster as the view of the cluster changes.
//
// The old owner of a shard stops accepting requests, lets its entities finish, and sends Released to the new owner. The
// new owner waits for that message or for a timeout, records its ownership in the log, and reopens the shard's
// unfinished work. Requests wait in their senders' outboxes meanwhile. Correctness does not depend on the handover: the
// fence, or the expected revisions, keep the history of each entity consistent if the old owner still writes.
package placement

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

const (
	// handoverTimeout is how long the old owner of a shard has to finish its work.
	handoverTimeout = time.Second
	// retryInterval is the wait after a shard could not be taken.
	retryInterval = 250 * time.Millisecond
	// maxConcurrentTakes bounds the concurrent appends that record ownership.
	maxConcurrentTakes = 32
	// maxMoves is the number of moves that Moves remembers.
	maxMoves = 256
)

// A Shard is this process's side of one shard.
type Shard interface {
	// Owned reports whether the shard accepts requests here.
	Owned() bool
	// Release stops accepting requests. The entities finish those that they have.
	Release()
	// Drained returns a channel that is closed when a released shard has no entity in memory.
	Drained() <-chan struct{}
	// CanTake reports whether all work from an earlier ownership has ended.
	CanTake() bool
	// Take durably records in the log that this process owns the shard.
	Take() error
}

// Host is the part of the host that a Placer uses.
type Host interface {
	// Send sends a message to another member. It does not block, and the message may be lost.
	Send(member string, message any)
	// Forward sends the shard's requests to its owner from now on. If owner is empty, they are held.
	Forward(shard int, owner string)
	// ShardsLost discards the state that is kept about released shards.
	ShardsLost(shards []int)
	// Activate makes shards that were taken accept requests, and starts to resume their unfinished
	// work. It returns the numbers of those jobs and pipelines. After an error the shards still
	// refuse requests.
	Activate(shards []int) (jobs, pipelines int, err error)
	// MemberLeft is called after a view with fewer members has been applied.
	MemberLeft()
}

// View mirrors host.View, which documents its fields.
type View struct{ Owners, Before, Members []string }

// Move mirrors host.Move, which documents its fields.
type Move struct {
	Shard int
	From  string
	At    time.Time
}

// A Placer takes the shards that the latest View assigns to this process, and hands over those that
// it assigns to others. Its methods are safe for concurrent use.
type Placer struct {
	host   Host
	self   string // this member's address
	shards []Shard
	logger *slog.Logger
	wake   chan struct{} // signals a new view or a retry
	taking atomic.Bool

	mu              sync.Mutex // guards the fields below
	view            View
	released        map[int]string // by shard: the previous owner that has sent Released
	releasedChanged chan struct{}  // closed and replaced when released grows
	moves           []Move         // the latest maxMoves, oldest first
	totalMoves      int
}

// New returns the placer of the member with the address self.
func New(host Host, self string, shards []Shard, logger *slog.Logger) *Placer {
	return &Placer{
		host: host, self: self, shards: shards, logger: logger,
		wake: make(chan struct{}, 1), released: map[int]string{}, releasedChanged: make(chan struct{}),
	}
}

// SetView replaces the view. It does not block.
func (p *Placer) SetView(v View) {
	p.mu.Lock()
	p.view = v
	p.mu.Unlock()
	p.Reconcile()
}

// Reconcile makes Run apply the latest view again. It does not block.
func (p *Placer) Reconcile() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// Taking reports whether shards are being taken over.
func (p *Placer) Taking() bool { return p.taking.Load() }

// Run applies views until ctx is done.
func (p *Placer) Run(ctx context.Context) {
	var members []string
	for {
		select {
		case <-p.wake:
		case <-ctx.Done():
			return
		}
		p.mu.Lock()
		v := p.view
		p.mu.Unlock()
		p.handOver(ctx, v)
		p.takeOver(ctx, v)
		if slices.ContainsFunc(members, func(m string) bool { return !slices.Contains(v.Members, m) }) {
			p.host.MemberLeft()
		}
		members = v.Members
	}
}

// handOver releases the shards that the view assigns to other members, and notifies the new owners of those that drain
// in time.
func (p *Placer) handOver(ctx context.Context, v View) {
	var leaving []int
	for i, s := range p.shards {
		if v.Owners[i] == p.self {
			continue
		}
		if s.Owned() {
			leaving = append(leaving, i)
			s.Release()
		}
		p.host.Forward(i, v.Owners[i])
	}
	if len(leaving) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	drained := map[string][]uint32{} // by new owner
	for _, i := range leaving {
		select {
		case <-p.shards[i].Drained():
			if to := v.Owners[i]; to != "" {
				drained[to] = append(drained[to], uint32(i))
			}
		// Stop waiting. The new owner takes the shard after its own timeout, even if work is still
		// in progress here.
		case <-ctx.Done():
		}
	}
	p.host.ShardsLost(leaving)
	for to, shards := range drained {
		p.host.Send(to, &clusterv1.Released{Shards: shards})
	}
	p.logger.Info("handed over shards", "shards", len(leaving))
}

// HandleReleased records that the previous owner has finished its work on some shards.
func (p *Placer) HandleReleased(from string, m *clusterv1.Released) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, i := range m.Shards {
		if int(i) < len(p.shards) {
			p.released[int(i)] = from
		}
	}
	close(p.releasedChanged)
	p.releasedChanged = make(chan struct{})
}

// awaitHandover returns when the previous owners have released the shards, or after handoverTimeout.
func (p *Placer) awaitHandover(ctx context.Context, v View, shards []int) {
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	for ctx.Err() == nil {
		p.mu.Lock()
		changed := p.releasedChanged
		waiting := slices.ContainsFunc(shards, func(i int) bool { return v.Before[i] != "" && p.released[i] != v.Before[i] })
		p.mu.Unlock()
		if !waiting {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, i := range shards {
		delete(p.released, i)
	}
}

// takeOver takes the shards that the view assigns to this process, and activates them.
func (p *Placer) takeOver(ctx context.Context, v View) {
	var arriving []int
	for i, s := range p.shards {
		switch {
		case v.Owners[i] != p.self || s.Owned():
		case s.CanTake():
			arriving = append(arriving, i)
		default:
			time.AfterFunc(retryInterval, p.Reconcile)
		}
	}
	if len(arriving) == 0 {
		return
	}
	p.taking.Store(true)
	defer p.taking.Store(false)
	p.awaitHandover(ctx, v, arriving)
	begin := time.Now()
	taken, err := p.takeAll(arriving)
	if err != nil {
		p.logger.Warn("cannot take shards; retrying", "error", err)
		time.AfterFunc(retryInterval, p.Reconcile)
	}
	if len(taken) == 0 {
		return
	}
	jobs, pipelines, err := p.host.Activate(taken)
	if err != nil { // The retry takes the shards again.
		if ctx.Err() == nil {
			p.logger.Warn("cannot read the open work of the new shards; retrying", "error", err)
			time.AfterFunc(retryInterval, p.Reconcile)
		}
		return
	}
	p.recordMoves(v, taken)
	p.logger.Info("took shards",
		"shards", len(taken), "jobs", jobs, "pipelines", pipelines, "after_ms", time.Since(begin).Milliseconds())
}

// takeAll records the ownership of the shards in the log. It returns those that succeeded, and one of the errors.
func (p *Placer) takeAll(shards []int) (taken []int, failed error) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	limit := make(chan struct{}, maxConcurrentTakes)
	for _, i := range shards {
		limit <- struct{}{}
		wg.Go(func() {
			defer func() { <-limit }()
			err := p.shards[i].Take()
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failed = err
				return
			}
			taken = append(taken, i)
		})
	}
	wg.Wait()
	return taken, failed
}

func (p *Placer) recordMoves(v View, taken []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, i := range taken {
		p.moves = append(p.moves, Move{Shard: i, From: v.Before[i], At: time.Now()})
	}
	p.moves = slices.Delete(p.moves, 0, max(len(p.moves)-maxMoves, 0))
	p.totalMoves += len(taken)
}

// Moves returns the latest takeovers of shards, oldest first, and the total number since the start.
func (p *Placer) Moves() (last []Move, total int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.moves), p.totalMoves
}
