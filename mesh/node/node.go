package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/blocksync"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/consensus"
)

// Node is a running ledger node. Its methods are safe for concurrent use.
type Node struct {
	cfg    Config
	key    ed25519.PublicKey
	log    *slog.Logger
	chain  *chain.Chain
	mesh   *mesh.Mesh
	server *blocksync.Server
	client *blocksync.Client

	voted       *votedRecord
	startHeight uint64       // the height of the chain on disk when the node was opened
	awaiting    atomic.Value // holds a string: the objection of the last survey, while the engine waits for it

	engine       atomic.Pointer[consensus.Engine] // nil before the first start and during a restart
	highestKnown atomic.Uint64                    // highest block height known to exist
	sync         atomic.Pointer[Sync]
	pool         *localPool
	progress     progress
	feeBudget    feeBudget
	accuser      *accuser
	faultyPeers  chan faultyPeer

	failed  chan error
	failure atomic.Pointer[error]
	opened  chan struct{} // closed when the first engine has started or failed

	ctx    context.Context // cancelled by Close
	cancel context.CancelCauseFunc
	work   sync.WaitGroup
	once   sync.Once
	err    error // result of Close
}

// Open opens the chain, connects to peers, catches up, and starts the engine as a validator or
// observer. It returns once the engine is running or has to wait for peers, or after twice
// Config.Meet. Catching up then continues in the background.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	n := &Node{
		cfg: cfg, key: cfg.Key.Public().(ed25519.PublicKey), log: cfg.Logger, faultyPeers: make(chan faultyPeer, 64),
		failed: make(chan error, 1), opened: make(chan struct{}),
	}
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	n.sync.Store(&Sync{Phase: Asking})
	if err := n.start(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	if err := n.awaitEngine(ctx); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// start opens the node's components in dependency order and starts its goroutines.
func (n *Node) start() (err error) {
	if err := n.leavePredecessor(); err != nil {
		return err
	}
	n.chain, err = chain.Open(chain.Config{
		Dir: filepath.Join(n.cfg.Dir, "chain"), Genesis: n.cfg.Genesis, Trusted: n.cfg.Trusted,
		SnapshotBlocks: n.cfg.SnapshotBlocks, KeepBlocks: n.cfg.KeepBlocks, SegmentBytes: n.cfg.SegmentBytes, Attested: n.cfg.Attested, Log: n.log,
	})
	if err != nil {
		return err
	}
	if err := durable.Sweep(n.cfg.Dir); err != nil { // The chain's lock excludes other processes.
		return err
	}
	n.voted, err = openVotedRecord(n.cfg.VotedFile, n.key, n.chain.ID())
	if err != nil {
		return err
	}
	if err := n.voted.share(n.ctx, n.cfg.VotedMarkers); err != nil {
		return err
	}
	n.startHeight = n.chain.Height()
	n.highestKnown.Store(n.startHeight)
	n.pool = newLocalPool(n.cfg.Waiting, string(n.key))
	if n.accuser, err = newAccuser(n, filepath.Join(n.cfg.Dir, "accusations")); err != nil {
		return err
	}
	if n.mesh, err = mesh.New(n.meshConfig()); err != nil {
		return err
	}
	n.server = blocksync.Serve(n.mesh.Host(), n.chain, blocksync.ServerConfig{Log: n.log})
	n.client = blocksync.NewClient(n.mesh.Host(), n.chain, blocksync.Config{
		Dir: filepath.Join(n.cfg.Dir, "download"), SnapshotBehind: n.cfg.SnapshotBehind, OnLiar: n.reportFaultyPeer, Log: n.log,
	})
	h := n.chain.Height()
	// The last blocks may not have been scanned for evidence before the process exited.
	from := n.chain.Follow(h - min(h, searchedBlocks) + 1)
	for _, f := range []func(context.Context){n.superviseEngine, n.resubmitLoop, n.banFaultyPeers, n.accuser.run, func(ctx context.Context) { n.follow(ctx, from) }} {
		n.work.Go(func() { f(n.ctx) })
	}
	return nil
}

// awaitEngine waits until the engine is running, or for at most twice Config.Meet.
func (n *Node) awaitEngine(ctx context.Context) error {
	timeout, cancel := context.WithTimeout(ctx, 2*n.cfg.Meet)
	defer cancel()
	select {
	case <-n.opened:
	case <-timeout.Done():
	}
	if err := n.failure.Load(); err != nil {
		return *err
	}
	return context.Cause(ctx)
}

// Chain returns the node's chain. Closing the node closes it.
func (n *Node) Chain() *chain.Chain { return n.chain }

// Mesh returns the node's peer-to-peer network. Closing the node closes it.
func (n *Node) Mesh() *mesh.Mesh { return n.mesh }

// Key returns the orchestrator's public key, which identifies its account.
func (n *Node) Key() ed25519.PublicKey { return n.key }

// Failed returns a channel that receives at most one error, when the node fails permanently. The
// node then neither votes nor follows the chain, and the process should exit.
func (n *Node) Failed() <-chan error { return n.failed }

// fail records a fatal error. Only the first call has an effect.
func (n *Node) fail(err error) {
	if !n.failure.CompareAndSwap(nil, &err) {
		return
	}
	n.log.Error("the ledger node has failed", "error", err)
	n.failed <- err // The channel has capacity for this single send.
}

// Close stops the engine, disconnects from peers and closes the chain, in that order. It may be
// called more than once.
func (n *Node) Close() error {
	n.once.Do(func() {
		n.cancel(ErrClosed)
		n.work.Wait() // superviseEngine closes the engine before it returns.
		if n.voted != nil {
			n.updateVoted()
		}
		var errs []error
		if n.server != nil {
			errs = append(errs, n.server.Close())
		}
		if n.mesh != nil {
			errs = append(errs, n.mesh.Close())
		}
		if n.chain != nil {
			errs = append(errs, n.chain.Close())
		}
		if err := errors.Join(errs...); err != nil {
			n.err = fmt.Errorf("close node: %w", err)
		}
	})
	return n.err
}
