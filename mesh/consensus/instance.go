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
// when it fails, falls behind or is outdated.
type instance struct {
	engine      *Engine
	node        uint64
	members     *members // the validator set for which the instance was started
	core        *consensus.Consensus
	votes       *wal.WriteAheadLogFile
	ingress     *ingress
	limits      rateLimits
	sent        sentMessages
	ctx         context.Context // cancelled by stop; used for pulls and background work
	cancel      context.CancelFunc
	ticks       [3]*time.Ticker
	lastMatched atomic.Pointer[bft.Proposal] // last proposal found to match its header
	restored    uint64                       // height of the proposal restored from the vote log; 0 if none
	clockDone   chan struct{}                // closed when tickFilter has returned
	feedDone    chan struct{}                // closed when feedLoop has returned
	viewChanged chan struct{}                // signals that a view has started

	deciding  step // from the delivery of a block until SmartBFT proceeds past it
	aborting  step // from the timeout of a block in flight until its view has ended
	lastSent  atomic.Pointer[encodedMessage]
	lastBatch atomic.Pointer[batch]
	offered   atomic.Pointer[offeredTx]
	view      atomic.Uint64 // last view started
	ready     atomic.Bool   // whether SmartBFT accepts messages
	stopped   atomic.Bool
	failure   atomic.Pointer[error]
}

// startInstance opens the vote log and starts SmartBFT at the last committed block.
func (e *Engine) startInstance(ctx context.Context) (*instance, error) {
	in := &instance{
		engine:      e,
		node:        nodeOf(e.self),
		clockDone:   make(chan struct{}),
		feedDone:    make(chan struct{}),
		viewChanged: make(chan struct{}, 1),
	}
	log := &libraryLog{log: e.log, fail: in.fail, viewStarted: in.viewStarted, deciding: &in.deciding, aborting: &in.aborting}

	e.chain.Lock()
	height := e.height.Load()
	in.members = e.members()
	e.chain.Unlock()
	filter := newFilter(in.node, in.members, int(2*e.cfg.Heartbeat/e.cfg.Tick), e.height.Load,
		func(s *smartbftprotos.SignedViewData) bool {
			return in.VerifySignature(bft.Signature{ID: s.GetSigner(), Msg: s.GetRawViewData(), Value: s.GetSignature()}) == nil
		})
	in.ingress = newIngress(filter, func(from uint64, m *message) { in.core.HandleMessage(from, m) })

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
		Config:             e.cfg.smartBFTConfig(in.node),
		Application:        in,
		Assembler:          in,
		WAL:                votes,
		WALInitialContent:  entries,
		Comm:               in,
		Signer:             in,
		Verifier:           in,
		MembershipNotifier: in,
		RequestInspector:   in,
		Synchronizer:       in,
		Logger:             log,
		Metadata:           new(smartbftprotos.ViewMetadata),
	}
	if height > 0 {
		last, err := e.decision(height)
		if err != nil {
			return nil, errors.Join(err, votes.Close())
		}
		in.core.LastProposal = last.Proposal
		in.core.LastSignatures = last.Signatures
		if err := proto.Unmarshal(last.Proposal.Metadata, in.core.Metadata); err != nil {
			return nil, errors.Join(err, votes.Close())
		}
	}
	for i := range in.ticks {
		in.ticks[i] = time.NewTicker(e.cfg.Tick)
	}
	in.core.Scheduler = in.ticks[0].C
	in.core.ViewChangerTicker = in.ticks[1].C
	in.ctx, in.cancel = context.WithCancel(ctx)

	if err := in.start(); err != nil {
		in.cancel()
		for _, t := range in.ticks {
			t.Stop()
		}
		return nil, errors.Join(err, votes.Close())
	}
	in.ready.Store(true)
	go in.tickFilter()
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

// tickFilter advances the filter's clock until the instance stops.
func (in *instance) tickFilter() {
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
	err := awaitStop(in.core, stopped, max(10*time.Second, 4*in.engine.cfg.Heartbeat))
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

// outdated reports whether the validator set has changed since the instance started. An outdated
// instance counts votes by the old quorum, so it must not propose, vote or commit. The supervisor
// replaces it.
//
// SmartBFT is never told of the change. It would reconfigure itself under an exclusive lock, while
// waiting for goroutines that may be blocked by that lock or by a view change. Submit and the
// supervisor need the same lock, and would then be blocked too.
func (in *instance) outdated() bool { return in.members != in.engine.members() }
