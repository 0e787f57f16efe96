package node

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"

	"github.com/shardy-network/orchestrator/mesh/blocksync"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/ordered"
	"github.com/shardy-network/orchestrator/mesh/consensus"
)

// stuckChecks is the number of consecutive checks that must find peers ahead and no local progress
// before the engine is restarted. Checks are two heartbeats apart, which gives the engine time to
// catch up by itself. The number doubles, up to maxStuckChecks, after each engine that made no
// progress.
const (
	stuckChecks    = 5
	maxStuckChecks = 80
	maxEngineLag   = 64 // lag in blocks up to which the engine is left to catch up by itself
)

// superviseEngine catches up and keeps a consensus engine running until ctx is done. An engine can
// catch up only from blocks. If no peer has the next block any more, superviseEngine closes the
// engine, syncs from a snapshot and opens a new engine.
func (n *Node) superviseEngine(ctx context.Context) {
	checks := stuckChecks
	for ctx.Err() == nil {
		n.joinPeers(ctx)
		if ctx.Err() != nil {
			return
		}
		e, err := n.openEngine()
		if err != nil {
			n.fail(err)
			n.markOpened()
			return
		}
		n.engine.Store(e)
		n.markOpened()
		e.Heard(n.highestKnown.Load())
		n.pool.notify()
		began := n.chain.Height()
		n.waitUntilStuck(ctx, checks)
		n.engine.Store(nil)
		if err := e.Close(); err != nil {
			n.log.Warn("cannot close the consensus engine cleanly", "error", err)
		}
		if checks = min(2*checks, maxStuckChecks); n.chain.Height() > began {
			checks = stuckChecks
		}
	}
}

// markOpened signals to Open that the engine is running, has failed to start or has to wait for peers.
func (n *Node) markOpened() {
	select {
	case <-n.opened:
	default:
		close(n.opened)
	}
}

func (n *Node) votesDir() string { return filepath.Join(n.cfg.Dir, "votes") }

func (n *Node) openEngine() (*consensus.Engine, error) {
	return consensus.Open(consensus.Config{
		Chain: n.chain.ID(), Key: n.cfg.Key, Dir: n.votesDir(), History: n.history(),
		Application: ordered.Application{Chain: n.chain}, Transport: consensus.NewStreams(n.mesh.Host(), n.log), Puller: puller{n: n},
		Heartbeat: n.cfg.Heartbeat, FreshLog: n.cfg.FreshLog, Restored: n.restored(), OnEquivocation: n.accuser.reportDoubleVote, OnFailure: n.fail, Log: n.log,
		OnRoundEquivocation: n.accuser.reportRoundVotes, OnHangupReset: n.cfg.OnHangupReset, SkipUpgradeWait: n.cfg.SkipUpgradeWait,
	})
}

// catchUp syncs the chain to the height of its peers by calling fetch. It waits up to Config.Meet
// for a peer to connect, unless no peers are expected.
func (n *Node) catchUp(ctx context.Context, fetch func(context.Context) (uint64, error)) {
	peerEvents, err := n.mesh.Host().EventBus().Subscribe(new(event.EvtPeerIdentificationCompleted), eventbus.Name("shardy/node"))
	if err != nil {
		n.fail(err)
		return
	}
	defer peerEvents.Close()
	timeout := time.NewTimer(n.cfg.Meet)
	defer timeout.Stop()
	for {
		n.sync.Store(&Sync{Phase: Asking})
		h, err := fetch(ctx)
		n.noteHeight(h)
		if !errors.Is(err, blocksync.ErrNoTarget) {
			n.recordSyncResult(err)
			return
		}
		if !n.expectsPeers() {
			n.recordSyncResult(nil)
			return
		}
		select {
		case <-peerEvents.Out():
		case <-timeout.C:
			n.recordSyncResult(err)
			return
		case <-ctx.Done():
			return
		}
	}
}

// recordSyncResult records the result of catching up. A storage error fails the node. After any
// other error the engine continues to fetch blocks by itself.
func (n *Node) recordSyncResult(err error) {
	switch {
	case err == nil:
		n.sync.Store(&Sync{Phase: Current})
		return
	case errors.Is(err, chain.ErrFailed) || errors.Is(err, chain.ErrDamaged):
		n.fail(err)
	case n.ctx.Err() == nil:
		n.log.Warn("cannot catch up with peers", "height", n.chain.Height(), "error", err)
	}
	n.sync.Store(&Sync{Phase: Behind, Err: err})
}

// expectsPeers reports whether catching up should wait for a peer. A sole validator may have none,
// and neither may the first validator of a new chain. joinPeers keeps both from signing too early.
func (n *Node) expectsPeers() bool {
	set := n.chain.Validators().GetValidators()
	if n.isValidator() && (len(set) == 1 || n.chain.Height() == 0) {
		return false
	}
	return true
}

// waitUntilStuck returns when ctx is done, or when the given number of consecutive checks found
// peers ahead and no local progress. The checks rely on the engine's polls; see puller.
//
// If no peer was reachable before the engine was opened, it also queries the height whenever a peer
// connects, and returns at once if the node is more than maxEngineLag blocks behind. Such a node
// may need a snapshot, which the engine cannot fetch.
func (n *Node) waitUntilStuck(ctx context.Context, checks int) {
	var peerEvents <-chan any
	if errors.Is(n.sync.Load().Err, blocksync.ErrNoTarget) {
		if sub, err := n.mesh.Host().EventBus().Subscribe(new(event.EvtPeerIdentificationCompleted), eventbus.Name("shardy/node")); err == nil {
			defer sub.Close()
			peerEvents = sub.Out()
		}
	}
	tick := time.NewTicker(2 * n.cfg.Heartbeat)
	defer tick.Stop()
	last, behind := n.chain.Height(), 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-peerEvents:
			if h := n.chain.Height(); n.networkHeight(ctx) > h+maxEngineLag && n.failure.Load() == nil {
				return
			}
			continue
		case <-tick.C:
		}
		if n.failure.Load() != nil {
			continue // The node has failed; its owner must close it.
		}
		h := n.chain.Height()
		if h != last {
			last, behind = h, 0
			n.sync.Store(&Sync{Phase: Current})
			continue
		}
		if n.highestKnown.Load() <= h && !n.followerIsAhead(ctx) {
			behind = 0
			continue
		}
		if behind++; behind >= checks {
			n.log.Warn("stuck behind peers; restarting sync", "height", h, "others", n.highestKnown.Load())
			return
		}
	}
}

// followerIsAhead reports whether this node is a sole validator that may not vote, and a peer claims to have later
// blocks. The engine asks only validators, so it would never fetch them.
func (n *Node) followerIsAhead(ctx context.Context) bool {
	s := n.Status()
	return s.Validators == 1 && s.NotVoting != "" && n.surveyPeers(ctx, time.Now()).highest() > s.Height
}

// networkHeight returns the highest height known to exist, asking peers if necessary. It returns 0
// if that fails.
func (n *Node) networkHeight(ctx context.Context) uint64 {
	if n.highestKnown.Load() > n.chain.Height() {
		return n.highestKnown.Load()
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Heartbeat)
	defer cancel()
	target, _ := puller{n: n}.Target(ctx) // It is 0 after an error.
	return target
}
