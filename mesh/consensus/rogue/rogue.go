package rogue

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/mesh"
	"github.com/shardy-network/orchestrator/mesh/blocksync"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/ordered"
	"github.com/shardy-network/orchestrator/mesh/consensus"
)

// Vice is a kind of Byzantine fault that a Rogue can enable.
type Vice string

// The available faults.
const (
	Propose Vice = "propose" // as leader, propose blocks with a wrong state
	Vote    Vice = "vote"    // send a conflicting Vote with every Vote for a decided block
	Prevote Vice = "prevote" // send a conflicting prevote with every prevote for a block
	Repeat  Vice = "repeat"  // replay messages that were sent or received
	Flood   Vice = "flood"   // send garbage, abandoned streams, endless requests and invalid gossip
	Serve   Vice = "serve"   // claim a false height, and serve corrupt blocks and snapshots
)

var vices = []Vice{Propose, Vote, Prevote, Repeat, Flood, Serve}

// ErrVice reports an unknown fault name.
var ErrVice = errors.New("rogue: unknown fault")

// Config configures a Rogue.
type Config struct {
	Key       ed25519.PrivateKey
	Genesis   []byte
	Dir       string
	Listen    string // multiaddr
	Bootstrap []string
	Heartbeat time.Duration
	Log       *slog.Logger `json:"-"`
}

// Rogue is a running Byzantine validator.
type Rogue struct {
	cfg       Config
	log       *slog.Logger
	chain     *chain.Chain
	mesh      *mesh.Mesh
	server    *blocksync.Server
	engine    *consensus.Engine
	transport *faultyTransport

	on     map[Vice]*atomic.Bool
	counts map[string]*atomic.Int64 // counts of misbehaviour; the keys are fixed

	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// Open starts a validator with all faults disabled.
func Open(cfg Config) (_ *Rogue, err error) {
	r := &Rogue{cfg: cfg, log: cfg.Log, on: map[Vice]*atomic.Bool{}, counts: map[string]*atomic.Int64{}, cancel: func() {}}
	if r.log == nil {
		r.log = slog.New(slog.DiscardHandler)
	}
	for _, v := range vices {
		r.on[v] = new(atomic.Bool)
	}
	for _, name := range counterNames {
		r.counts[name] = new(atomic.Int64)
	}
	if err := r.open(); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func (r *Rogue) open() (err error) {
	if r.chain, err = chain.Open(chain.Config{Dir: filepath.Join(r.cfg.Dir, "chain"), Genesis: r.cfg.Genesis, SnapshotBlocks: 5}); err != nil {
		return err
	}
	var engine atomic.Pointer[consensus.Engine]
	r.mesh, err = mesh.New(mesh.Config{
		Key: r.cfg.Key, Chain: r.chain.ID(), Listen: []string{r.cfg.Listen}, Bootstrap: r.cfg.Bootstrap, Logger: r.log,
		RedialEvery: 500 * time.Millisecond, RedialCap: 2 * time.Second,
		Ports: mesh.Ports{
			CheckTransaction: func([]byte) error { return nil }, // Allow publishing invalid transactions.
			Validators:       r.chain.Validators, Height: r.chain.Height,
			Transactions: func(txs [][]byte) {
				if e := engine.Load(); e != nil {
					r.submit(e, txs)
				}
			},
			Announced: func(a mesh.Announcement) {
				if e := engine.Load(); e != nil {
					e.Heard(a.Header.Height)
				}
			},
		},
	})
	if err != nil {
		return err
	}
	r.server = blocksync.Serve(r.mesh.Host(), faultySource{r.chain, r}, blocksync.ServerConfig{Log: r.log})
	client := blocksync.NewClient(r.mesh.Host(), r.chain, blocksync.Config{Log: r.log})
	r.transport = newFaultyTransport(r, consensus.NewStreams(r.mesh.Host(), r.log))
	r.engine, err = consensus.Open(consensus.Config{
		Chain: r.chain.ID(), Key: r.cfg.Key, Dir: filepath.Join(r.cfg.Dir, "votes"), Heartbeat: r.cfg.Heartbeat, FreshLog: true,
		Application: faultyApplication{Application: ordered.Application{Chain: r.chain}, r: r}, Transport: r.transport, Puller: client, Log: r.log,
	})
	if err != nil {
		return err
	}
	engine.Store(r.engine)
	ctx, cancel := context.WithCancel(context.Background())
	r.cancel = cancel
	for _, f := range []func(context.Context){r.replayLoop, r.garbageLoop, r.streamFloodLoop, r.requestFloodLoop, r.gossipFloodLoop} {
		r.wg.Go(func() { f(ctx) })
	}
	return nil
}

// submit passes gossiped transactions to the engine, as an honest validator does.
func (r *Rogue) submit(e *consensus.Engine, txs [][]byte) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for _, tx := range txs {
		if e.Submit(ctx, tx) != nil {
			return
		}
	}
}

// Set enables or disables a fault.
func (r *Rogue) Set(v Vice, on bool) error {
	switch s := r.on[v]; s {
	case nil:
		return fmt.Errorf("%w: %q", ErrVice, v)
	default:
		s.Store(on)
	}
	return nil
}

func (r *Rogue) enabled(v Vice) bool { return r.on[v].Load() }

// The keys of the map that Counts returns. End-to-end tests refer to them by these strings.
const (
	proposals      = "proposals"      // corrupted proposals
	votes          = "votes"          // conflicting votes
	repeated       = "repeated"       // replayed messages
	garbageFrames  = "frames"         // garbage frames
	streamsOpened  = "streams_opened" // streams opened only to send garbage
	blockRequests  = "asked"          // block requests
	gossipMessages = "said"           // gossip messages
	falseStatuses  = "boasts"         // false status responses
	badBlocks      = "bad_blocks"
	badSnapshots   = "bad_snapshots"
)

var counterNames = []string{proposals, votes, repeated, garbageFrames, streamsOpened, blockRequests, gossipMessages, falseStatuses, badBlocks, badSnapshots}

func (r *Rogue) count(name string) { r.counts[name].Add(1) }

// Counts returns how often each kind of misbehaviour has occurred since Open.
func (r *Rogue) Counts() map[string]int64 {
	all := map[string]int64{}
	for name, n := range r.counts {
		all[name] = n.Load()
	}
	return all
}

// Chain returns the rogue's own, uncorrupted chain.
func (r *Rogue) Chain() *chain.Chain { return r.chain }

// Mesh returns the rogue's connection to the network.
func (r *Rogue) Mesh() *mesh.Mesh { return r.mesh }

// Status returns the status of the rogue's consensus engine.
func (r *Rogue) Status() consensus.Status { return r.engine.Status() }

// Close stops the rogue.
func (r *Rogue) Close() error {
	r.cancel()
	r.wg.Wait()
	var errs []error
	if r.engine != nil {
		errs = append(errs, r.engine.Close())
	} else if r.transport != nil {
		errs = append(errs, r.transport.Close())
	}
	if r.server != nil {
		errs = append(errs, r.server.Close())
	}
	if r.mesh != nil {
		errs = append(errs, r.mesh.Close())
	}
	if r.chain != nil {
		errs = append(errs, r.chain.Close())
	}
	return errors.Join(errs...)
}
