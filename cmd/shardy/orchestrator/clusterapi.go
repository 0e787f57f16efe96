package orchestrator

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/gateway/operator"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A move is a change of a shard's owner, as observed by this process.
type move struct {
	shard    int
	from, to string // node names; empty means no owner
	at       time.Time
	why      operatorv1.MoveReason
}

// maxMoves is the maximum number of shard moves that a process remembers.
const maxMoves = 512

// recordMove counts a move and adds it to the history. The caller must hold mu.
func (p *clusterNode) recordMove(m move) {
	switch m.why {
	case operatorv1.MoveReason_MOVE_REASON_LOST:
		p.takeovers++
	case operatorv1.MoveReason_MOVE_REASON_LEFT, operatorv1.MoveReason_MOVE_REASON_BALANCED:
		p.handovers++
	}
	p.moves = append(p.moves, m)
	if len(p.moves) > maxMoves {
		p.moves = slices.Clone(p.moves[len(p.moves)-maxMoves/2:])
	}
}

// moveReason classifies a shard's move. had reports whether the shard had an owner, stays whether
// that owner is still a member, and left whether it is no longer a member but still responds.
func moveReason(had, stays, left bool) operatorv1.MoveReason {
	switch {
	case !had:
		return operatorv1.MoveReason_MOVE_REASON_FREE
	case stays:
		return operatorv1.MoveReason_MOVE_REASON_BALANCED
	case left:
		return operatorv1.MoveReason_MOVE_REASON_LEFT
	}
	return operatorv1.MoveReason_MOVE_REASON_LOST
}

// clusterAPI serves this process's view of the cluster.
type clusterAPI struct{ o *Orchestrator }

// GetCluster returns the members, shards and recent moves. It does not read the log.
func (c clusterAPI) GetCluster(
	ctx context.Context, _ *operatorv1.GetClusterRequest,
) (*operatorv1.GetClusterResponse, error) {
	o, p := c.o, c.o.cluster
	s, me := o.member.List()
	peers := o.member.Peers()
	shards := o.host.Shards()
	stats, err := o.host.Stats(ctx)
	if err != nil {
		return nil, err
	}
	has := map[string]uint32{}
	res := &operatorv1.GetClusterResponse{Node: o.cfg.Node, Member: s.Has(me) && o.member.Isolation() == nil}
	for i, st := range shards {
		owner, _ := s.Place(i)
		sh := &operatorv1.ClusterShard{Number: uint32(i), Owner: owner.Node}
		has[owner.Node]++
		if owner.Run == me && !st.Mine {
			sh.Owner = ""
			sh.Next = owner.Node
		}
		if st.Mine {
			sh.Epoch = st.Epoch
			sh.Entities = new(uint32(st.Entities))
		}
		res.Shards = append(res.Shards, sh)
	}
	for _, m := range s.Members {
		peer := peers[m.Node]
		x := &operatorv1.ClusterMember{
			Node:    m.Node,
			Run:     m.Number,
			Url:     m.Seat.GetApiUrl(),
			PeerId:  m.Seat.GetPeerId(),
			SinceUs: micros(peer.Since),
			Doubted: m.Doubted,
			Heard:   peer.Heard,
			Works:   m.Works,
			Shards:  has[m.Node],
			Ledger:  m.Seat.GetLedger(),
			Lean:    m.Seat.GetLean(),
		}
		if m.Doubted {
			x.DoubtedBy = m.Doubter.Node
		}
		switch {
		case m.Run == me:
			x.Heard, x.Draining = true, o.draining.Load()
			x.Workers, x.LogUnavailableMs = new(uint32(o.gateway.Stats().Sessions)), uint64(o.member.LogUnavailable().Milliseconds())
		case peer.Heard:
			x.Workers, x.LogUnavailableMs = new(peer.Workers), uint64(peer.LogUnavailable.Milliseconds())
		}
		x.Works = x.Works || x.GetWorkers() > 0
		res.Members = append(res.Members, x)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	res.Counters = &operatorv1.ClusterCounters{
		SinceUs: micros(o.started), Takeovers: p.takeovers, Moved: p.handovers, LateWritesRefused: uint64(stats.Fenced),
	}
	res.Moves = p.listMoves(o.host)
	return res, nil
}

// listMoves lists the moves, newest first. For shards that moved to this process it includes how
// long requests had to wait. The caller must hold mu.
func (p *clusterNode) listMoves(h *host.Host) (all []*operatorv1.ClusterMove) {
	opened := map[int]time.Time{}
	last, _ := h.Moves()
	for _, m := range last {
		opened[m.Shard] = m.At
	}
	for _, m := range slices.Backward(p.moves) {
		x := &operatorv1.ClusterMove{Shard: uint32(m.shard), From: m.from, To: m.to, AtUs: micros(m.at), Reason: m.why}
		if at, ok := opened[m.shard]; ok && at.After(m.at) {
			x.WaitedUs = at.Sub(m.at).Microseconds()
		}
		delete(opened, m.shard) // The opening time applies only to the shard's newest move.
		all = append(all, x)
	}
	return all
}

// drainNodeTimeout is how long a process may take to leave the member list after it is asked to.
const drainNodeTimeout = 5 * time.Second

// DrainNode asks a process to leave the cluster and hand over its shards and workers.
func (c clusterAPI) DrainNode(
	ctx context.Context, req *operatorv1.DrainNodeRequest,
) (*operatorv1.DrainNodeResponse, error) {
	o := c.o
	s, me := o.member.List()
	peer := o.member.Peers()[req.Node]
	m, member := s.ByNode(req.Node)
	switch {
	case !member && (peer.Heard || req.Node == o.cfg.Node): // The process has already left the cluster.
		return &operatorv1.DrainNodeResponse{Workers: peer.Workers}, nil
	case !member:
		return nil, fmt.Errorf("%w: %q", operator.ErrNoNode, req.Node)
	case len(s.Members) == 1:
		return nil, operator.ErrLastNode
	}
	res := &operatorv1.DrainNodeResponse{Workers: peer.Workers}
	for i := range host.DefaultShards {
		if owner, _ := s.Place(i); owner.Run == m.Run {
			res.Shards++
		}
	}
	if m.Run == me {
		res.Workers = uint32(o.gateway.Stats().Sessions)
		o.cluster.retire()
	} else {
		o.host.Retire(m.Seat.GetPeerId())
	}
	ctx, cancel := context.WithTimeout(ctx, drainNodeTimeout)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if s, _ := o.member.List(); !s.Has(m.Run) {
			return res, nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %q", operator.ErrNodeSilent, req.Node)
		}
	}
}

// retire asks Run to take this process out of the cluster. It does not block.
func (p *clusterNode) retire() {
	select {
	case p.retiring <- struct{}{}:
	default:
	}
}
