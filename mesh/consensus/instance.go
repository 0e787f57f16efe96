package consensus

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// ticksPerHeartbeat is how often, per heartbeat, a validator checks whether it lags. While a block is
// being decided, it repeats its status and its Vote at most that often; see repeatSchedule.
const ticksPerHeartbeat = 10

// instance is a period in which this validator votes. Its goroutine holds one ballot after another,
// until the key leaves the validator set, something fails, or the supervisor stops it.
type instance struct {
	e     *Engine
	votes *voteLog
	files walFiles

	inbox   chan delivery
	woken   chan struct{} // capacity 1; signals a new block, transaction or decision
	failure atomic.Pointer[error]
	leader  atomic.Pointer[Key]   // of the current ballot
	awaited atomic.Pointer[[]Key] // by the current ballot
	voted   atomic.Uint64         // the last height for which it has signed a Vote

	// overdue is the number of the last transaction that was pending when the previous ballot
	// began. It is owned by the instance's goroutine.
	overdue uint64
	// hasOldVoteLog is true until the vote log of SmartBFT is removed. The same goroutine owns it.
	hasOldVoteLog bool

	ctx    context.Context
	cancel context.CancelFunc
	done   chan struct{}
}

// delivery is a frame that waits for the instance. Each peer has at most one, which bounds their
// memory and serves the peers in turn.
type delivery struct {
	from    Key
	frame   frame
	verdict chan error // capacity 1; receives nil, or an error that wraps ErrFrame
}

func (e *Engine) startInstance(ctx context.Context) (*instance, error) {
	votes, err := openVoteLog(e.cfg.Dir, e.Height())
	if err != nil {
		return nil, err
	}
	in := &instance{
		e: e, votes: votes, files: walFiles{resubscribe: e.cfg.OnHangupReset}, hasOldVoteLog: hasOldVoteLog(e.cfg.Dir),
		inbox: make(chan delivery), woken: make(chan struct{}, 1), done: make(chan struct{}),
	}
	in.leader.Store(new(Key))
	in.awaited.Store(new([]Key))
	in.ctx, in.cancel = context.WithCancel(ctx)
	go in.run()
	return in, nil
}

func (in *instance) run() {
	defer in.e.wakeSupervisor()
	defer close(in.done)
	defer in.cancel()
	defer in.files.closeAll()
	defer func() {
		if r := recover(); r != nil {
			in.fail(fmt.Errorf("%w: %v", ErrLibrary, r))
		}
	}()
	for in.ctx.Err() == nil {
		b, err := newBallot(in)
		if b != nil {
			err = in.hold(b)
		}
		if err != nil {
			in.fail(err)
		}
		if b == nil {
			return
		}
	}
}

// hold runs a ballot until the chain has a block at its height, whether that block was certified
// here or pulled from a peer.
func (in *instance) hold(b *ballot) error {
	defer b.close()
	if err := b.open(); err != nil {
		return err
	}
	tick := time.NewTicker(in.e.cfg.Heartbeat / ticksPerHeartbeat)
	defer tick.Stop()
	for in.ctx.Err() == nil && in.e.Height() < b.at.Height {
		if err := b.advance(); err != nil {
			return err
		}
		select {
		case <-in.ctx.Done():
		case <-in.woken:
		case <-tick.C:
			b.tick()
		case d := <-in.inbox:
			d.verdict <- b.receive(d.from, d.frame)
		}
	}
	return nil
}

// deliver passes a frame to the current ballot, and returns an error if the peer has violated the
// protocol.
func (in *instance) deliver(from Key, f frame) error {
	d := delivery{from: from, frame: f, verdict: make(chan error, 1)}
	select {
	case in.inbox <- d:
	case <-in.ctx.Done():
		return nil
	}
	select {
	case err := <-d.verdict:
		return err
	case <-in.ctx.Done():
		return nil
	}
}

func (in *instance) wake() {
	select {
	case in.woken <- struct{}{}:
	default:
	}
}

// fail ends the instance. The supervisor starts another one from the vote log. Any goroutine may
// call fail.
func (in *instance) fail(err error) {
	in.failure.CompareAndSwap(nil, &err)
	in.cancel()
}

// ended reports whether the instance has ended or is about to.
func (in *instance) ended() bool { return in.ctx.Err() != nil }

func (in *instance) stop() {
	in.cancel()
	<-in.done
}
