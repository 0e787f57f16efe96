package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hyperledger-labs/SmartBFT/pkg/consensus"
	bft "github.com/hyperledger-labs/SmartBFT/pkg/types"
	"github.com/hyperledger-labs/SmartBFT/pkg/wal"
	"github.com/hyperledger-labs/SmartBFT/smartbftprotos"
	"google.golang.org/protobuf/proto"
)

// instance is one run of SmartBFT, from start to stop. An engine has at most one, and replaces it
// when it fails or falls behind.
type instance struct {
	engine       *Engine
	node         uint64
	config       bft.Configuration
	core         *consensus.Consensus
	votes        *wal.WriteAheadLogFile
	ingress      *ingress
	limits       rateLimits
	sent         sentMessages
	ctx          context.Context // cancelled by stop; used for pulls and background work
	cancel       context.CancelFunc
	ticks        [3]*time.Ticker
	lastProposed bft.Proposal                 // last proposal built here; guarded by engine.chain
	lastMatched  atomic.Pointer[bft.Proposal] // last proposal found to match its header
	setVersion   uint64                       // validator set version known to SmartBFT; guarded by engine.chain
	restored     uint64                       // height of the proposal restored from the vote log; 0 if none
	clockDone    chan struct{}                // closed when tickGate has returned
	feedDone     chan struct{}                // closed when feedLoop has returned
	viewChanged  chan struct{}                // signals that a view has started

	decisions atomic.Uint64 // number of blocks that SmartBFT has delivered
	deciding  atomic.Uint64 // value of decisions while SmartBFT has not yet proceeded past that block; otherwise 0
	lastSent  atomic.Pointer[encodedMessage]
	lastBatch atomic.Pointer[batch]
	offered   atomic.Pointer[offeredTx]
	view      atomic.Uint64 // last view started; SmartBFT cannot be queried while it reconfigures
	ready     atomic.Bool   // whether SmartBFT accepts messages
	stopped   atomic.Bool
	evicted   atomic.Bool
	failure   atomic.Pointer[error]
}

// startInstance opens the vote log and starts SmartBFT at the last committed block.
func (e *Engine) startInstance(ctx context.Context) (*instance, error) {
	in := &instance{
		engine: e, node: nodeOf(e.self), config: e.cfg.smartBFTConfig(nodeOf(e.self)), clockDone: make(chan struct{}),
		feedDone: make(chan struct{}), viewChanged: make(chan struct{}, 1),
	}
	log := &libraryLog{log: e.log, fail: in.fail, viewStarted: in.viewStarted, setDeciding: in.setDeciding}

	e.chain.Lock()
	height, m := e.height.Load(), e.members()
	in.setVersion = m.set.Version
	e.chain.Unlock()
	gate := newGate(in.node, m, int(2*e.cfg.Heartbeat/e.cfg.Tick), e.height.Load, func(s *smartbftprotos.SignedViewData) bool {
		return in.VerifySignature(bft.Signature{ID: s.GetSigner(), Msg: s.GetRawViewData(), Value: s.GetSignature()}) == nil
	})
	in.ingress = newIngress(gate, func(from uint64, m *message) { in.core.HandleMessage(from, m) })

	votes, entries, err := openVoteLog(e.cfg.Dir, log)
	if err != nil {
		return nil, err
	}
	in.votes = votes
	if entries, err = restorable(entries, height); err != nil {
		return nil, errors.Join(err, votes.Close())
	}
	in.restoreSent(entries)
	in.core = &consensus.Consensus{
		Config: in.config, Application: in, Assembler: in, WAL: votes, WALInitialContent: entries, Comm: in, Signer: in,
		Verifier: in, MembershipNotifier: in, RequestInspector: in, Synchronizer: in, Logger: log,
		Metadata: new(smartbftprotos.ViewMetadata),
	}
	if height > 0 {
		last, err := e.decision(height)
		if err != nil {
			return nil, errors.Join(err, votes.Close())
		}
		in.core.LastProposal, in.core.LastSignatures = last.Proposal, last.Signatures
		if err := proto.Unmarshal(last.Proposal.Metadata, in.core.Metadata); err != nil {
			return nil, errors.Join(err, votes.Close())
		}
	}
	for i := range in.ticks {
		in.ticks[i] = time.NewTicker(e.cfg.Tick)
	}
	in.core.Scheduler, in.core.ViewChangerTicker = in.ticks[0].C, in.ticks[1].C
	in.ctx, in.cancel = context.WithCancel(ctx)

	if err := in.start(); err != nil {
		in.cancel()
		for _, t := range in.ticks {
			t.Stop()
		}
		return nil, errors.Join(err, votes.Close())
	}
	in.ready.Store(true)
	go in.tickGate()
	go in.feedLoop()
	return in, nil
}

// start calls SmartBFT's Start on a separate goroutine, because libraryLog.Panicf may exit that
// goroutine before Start returns.
func (in *instance) start() error {
	result := make(chan error, 1)
	go func() {
		returned := false
		defer func() {
			if !returned {
				result <- fmt.Errorf("%w: aborted during start: %w", errStart, *in.failure.Load())
			}
		}()
		err := in.core.Start()
		returned = true
		if err != nil {
			err = fmt.Errorf("%w: %w", errStart, err)
		}
		result <- err
	}()
	return <-result
}

var errStart = errors.New("smartbft failed to start")

// tickGate advances the gate's clock until the instance stops.
func (in *instance) tickGate() {
	defer close(in.clockDone)
	for {
		select {
		case <-in.ctx.Done():
			return
		case <-in.ticks[2].C:
			in.ingress.tick()
		}
	}
}

// errStuck reports that SmartBFT did not stop in time. Its goroutines leak, but they can neither
// send nor vote.
var errStuck = errors.New("smartbft did not stop in time")

// stop stops SmartBFT. After it returns, the instance no longer writes to the vote log or delivers
// messages.
func (in *instance) stop() error {
	in.ready.Store(false)
	in.stopped.Store(true)
	in.cancel()
	in.ingress.close()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		in.core.Stop()
		in.ingress.wait()
		<-in.clockDone
		<-in.feedDone
	}()
	timeout := time.NewTimer(max(10*time.Second, 4*in.engine.cfg.Heartbeat))
	defer timeout.Stop()
	var err error
	select {
	case <-stopped:
	case <-timeout.C:
		err = errStuck
	}
	for _, t := range in.ticks {
		t.Stop()
	}
	return errors.Join(err, in.votes.Close())
}

// fail marks the instance as failed, so that the supervisor replaces it.
func (in *instance) fail(err error) {
	if !in.stopped.Load() && in.failure.CompareAndSwap(nil, &err) {
		in.engine.log.Warn("consensus instance failed", "err", err)
		in.engine.wakeSupervisor()
	}
	in.failure.CompareAndSwap(nil, &err)
}

// syncValidators applies a change of the validator set to the instance, and reports whether there
// was one since the last call. The caller must hold engine.chain.
func (in *instance) syncValidators() bool {
	m := in.engine.members()
	if m.set.Version == in.setVersion {
		return false
	}
	in.setVersion = m.set.Version
	in.ingress.changing(in.engine.height.Load(), m)
	if !m.has(in.engine.self) {
		in.evicted.Store(true)
		in.engine.wakeSupervisor()
	}
	return true
}
