package consensus

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Errors returned by an Engine.
var (
	ErrRefused = errors.New("transaction refused")
	ErrTooBig  = errors.New("transaction too big")
	ErrFull    = errors.New("too many pending transactions")
	ErrClosed  = errors.New("engine is closed")
	ErrFailed  = errors.New("consensus engine has failed permanently")
	ErrLibrary = errors.New("CometBFT failed")
	ErrBlock   = errors.New("block refused")
	ErrFork    = errors.New("two certified blocks at the same height")
)

// Role is an engine's current part in consensus.
type Role string

// The roles of an engine.
const (
	Starting  Role = "starting"  // catching up before it votes
	Validator Role = "validator" // voting
	Observer  Role = "observer"  // following only: not a validator, or not yet allowed to vote
	Failed    Role = "failed"
)

// Status is a snapshot of an engine's state.
type Status struct {
	Role     Role
	Height   uint64
	Leader   Key    // first proposer of the next block; zero if this engine is not voting
	Pending  int    // transactions accepted here and not yet in a block
	Dropped  uint64 // outgoing frames that the transport refused, usually for a full queue
	Restarts uint64 // how often the engine has stopped voting since Open
	Err      error  // cause of the failure, if Role is Failed
	// Objection is the reason why a member of the validator set only observes, with its remedy. It is empty otherwise.
	Objection string
}

// Engine orders transactions together with the other validators, or follows their chain as an
// observer.
type Engine struct {
	cfg      Config
	self     Key
	log      *slog.Logger
	pending  *pendingPool
	detector *equivocationDetector
	limits   rateLimits

	// chain serialises calls to the Application's Propose, Verify, Commit and Validators, and
	// guards writes to height and current.
	chain   sync.Mutex
	height  atomic.Uint64 // height of the last committed block
	current atomic.Pointer[members]

	running atomic.Pointer[instance] // nil while not voting
	role    atomic.Value             // holds a Role
	failure atomic.Pointer[error]

	objection atomic.Value // holds a string; see Status.Objection

	announced atomic.Uint64 // highest height passed to Heard
	claimed   atomic.Uint64 // a height that a peer claims to have reached; unverified
	dropped   atomic.Uint64
	restarts  atomic.Uint64

	cancel context.CancelFunc
	ctx    context.Context // cancelled by Close; for work that has no context of its own
	wake   chan struct{}
	done   chan struct{}
	once   sync.Once
}

// Open starts an engine at the height of its Application. It returns immediately, and the engine
// catches up in the background.
func Open(cfg Config) (*Engine, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	e := &Engine{
		cfg: cfg, self: Key(cfg.Key[len(cfg.Key)-len(Key{}):]), log: cfg.Log, pending: newPendingPool(cfg.PoolSize),
		detector: newEquivocationDetector(cfg.Chain, cfg.OnEquivocation), wake: make(chan struct{}, 1), done: make(chan struct{}),
	}
	e.role.Store(Starting)
	if err := e.load(); err != nil {
		return nil, err
	}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	cfg.Transport.Receive(e.receive)
	e.updatePeers()
	go e.run(e.ctx)
	return e, nil
}

// load reads the chain's height and validators, and marks the transactions of the last 64 blocks as
// committed.
func (e *Engine) load() error {
	e.chain.Lock()
	defer e.chain.Unlock()
	if err := e.reload(); err != nil {
		return err
	}
	h := e.height.Load()
	for i := h - min(h, 64) + 1; i <= h; i++ {
		b, err := e.cfg.Application.Block(i)
		if err != nil {
			continue // A chain started from a snapshot lacks the earlier blocks.
		}
		e.pending.committed(b.GetBlock().GetTransactions())
	}
	return nil
}

// reload reads the height and the validator set from the Application. The caller must hold e.chain.
func (e *Engine) reload() error {
	set, err := e.cfg.Application.Validators()
	if err != nil {
		return fmt.Errorf("validators: %w", err)
	}
	e.height.Store(e.cfg.Application.Height())
	if m := e.current.Load(); m != nil && m.set.Version == set.Version {
		return nil
	}
	m, err := newMembers(set)
	if err != nil {
		return err
	}
	e.current.Store(m)
	return nil
}

func (e *Engine) members() *members { return e.current.Load() }

// updatePeers passes the current validator set to the transport.
func (e *Engine) updatePeers() {
	e.cfg.Transport.Peers(e.members().set.Validators, maxFrame)
}

// Submit accepts a transaction and, for as long as this process runs, keeps trying to get it into a
// block. If Config.PoolSize transactions are pending, Submit waits for capacity, and returns
// ErrFull if ctx is done first. Submitting a known transaction succeeds and has no effect.
//
// An observer also accepts transactions, but cannot pass them to the leader until it votes. Callers
// should therefore also spread the transaction by other means, such as gossip.
func (e *Engine) Submit(ctx context.Context, tx []byte) error { return e.submit(ctx, Key{}, tx) }

// submit is Submit for a transaction that a peer has forwarded, or the zero key if none has.
func (e *Engine) submit(ctx context.Context, from Key, tx []byte) error {
	if len(tx) == 0 || len(tx) > e.cfg.TxBytes {
		return fmt.Errorf("%w: %d bytes, want 1 to %d", ErrTooBig, len(tx), e.cfg.TxBytes)
	}
	switch {
	case e.failure.Load() != nil:
		return ErrFailed
	case e.ctx.Err() != nil:
		return ErrClosed
	}
	id := sha256.Sum256(tx)
	if e.pending.known(id) {
		return nil
	}
	if err := e.cfg.Application.Check(tx); err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	fresh, err := e.pending.add(ctx, from, id, tx)
	if err != nil || !fresh {
		return err
	}
	e.wakeInstance()
	return nil
}

// nextBatch returns the transactions that this validator would propose. It first drops those that
// Check no longer accepts, because they would make every proposal fail.
func (e *Engine) nextBatch() [][]byte {
	for {
		txs := e.pending.oldest(e.cfg.BatchCount, e.cfg.BatchBytes, math.MaxUint64)
		revoked := slices.DeleteFunc(slices.Clone(txs), func(tx []byte) bool { return e.cfg.Application.Check(tx) == nil })
		if len(revoked) == 0 {
			return txs
		}
		e.pending.drop(revoked)
	}
}

// Validators returns the validator set that agrees on the next block.
func (e *Engine) Validators() *ledgerv1.ValidatorSet {
	return proto.Clone(e.members().set).(*ledgerv1.ValidatorSet)
}

// Height returns the height of the last committed block.
func (e *Engine) Height() uint64 { return e.height.Load() }

// Heard notifies the engine that a block exists at the given height. The caller MUST have verified
// that block's certificate, or have the height from Puller.Target.
func (e *Engine) Heard(height uint64) {
	for {
		h := e.announced.Load()
		if height <= h {
			return
		}
		if e.announced.CompareAndSwap(h, height) {
			break
		}
	}
	if e.running.Load() == nil {
		e.wakeSupervisor()
	}
}

// Status returns a snapshot of the engine's state.
func (e *Engine) Status() Status {
	s := Status{
		Role: e.role.Load().(Role), Height: e.height.Load(), Pending: e.pending.size(), Dropped: e.dropped.Load(),
		Restarts: e.restarts.Load(),
	}
	s.Objection, _ = e.objection.Load().(string)
	if err := e.failure.Load(); err != nil {
		s.Role, s.Err = Failed, *err
	}
	if in := e.running.Load(); in != nil {
		s.Leader = *in.leader.Load()
	}
	return s
}

// Awaited returns the validators for which this one waits before it votes on the first block after
// an upgrade from a release that used SmartBFT. They are down, behind, or not upgraded yet.
func (e *Engine) Awaited() []Key {
	if in := e.running.Load(); in != nil {
		return slices.Clone(*in.awaited.Load())
	}
	return nil
}

// Close stops the engine, waits for it to finish and closes the transport.
func (e *Engine) Close() error {
	var err error
	e.once.Do(func() {
		e.cancel()
		<-e.done
		err = e.cfg.Transport.Close()
	})
	return err
}

func (e *Engine) wakeSupervisor() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

func (e *Engine) wakeInstance() {
	if in := e.running.Load(); in != nil {
		in.wake()
	}
}

// failPermanently stops the engine after an error that a restart cannot fix, such as a disk that
// cannot store blocks or a malformed block signed by a quorum.
func (e *Engine) failPermanently(err error) {
	if !e.failure.CompareAndSwap(nil, &err) {
		return
	}
	e.log.Error("consensus engine failed permanently", "err", err)
	e.wakeSupervisor()
	if e.cfg.OnFailure != nil {
		go e.cfg.OnFailure(err)
	}
}

// commit passes a certified block to the Application and advances the engine's state. The caller
// must hold e.chain.
func (e *Engine) commit(block *ledgerv1.Block, c *ledgerv1.Certificate) error {
	version := e.members().set.Version
	if err := e.cfg.Application.Commit(block, c); err != nil {
		return fmt.Errorf("commit height %d: %w", c.Height, err)
	}
	if err := e.reload(); err != nil {
		return err
	}
	if h := e.height.Load(); h != c.Height {
		return fmt.Errorf("commit height %d: the application reports height %d", c.Height, h)
	}
	e.pending.committed(block.Transactions)
	e.wakeInstance()
	e.detector.observeCertificate(c, version, c.Height)
	if e.members().set.Version != version {
		e.updatePeers()
		e.wakeSupervisor()
	}
	return nil
}

// acceptPulled verifies and commits a block pulled from a peer. It trusts only the certificate, not
// the peer.
func (e *Engine) acceptPulled(b *ledgerv1.CertifiedBlock) error {
	e.chain.Lock()
	defer e.chain.Unlock()
	h, err := light.ParseHeader(e.cfg.Chain, b.GetBlock().GetHeader())
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBlock, err)
	}
	switch tip := e.height.Load(); {
	case h.Height <= tip:
		return nil
	case h.Height > tip+1:
		return fmt.Errorf("%w: height %d does not follow height %d", ErrBlock, h.Height, tip)
	}
	m := e.members()
	if err := light.VerifyCertificate(b.Block.Header, m.set, b.GetCertificate()); err != nil {
		return fmt.Errorf("%w: %w", ErrBlock, err)
	}
	if err := checkLimits(b.Block.Transactions); err != nil {
		return fmt.Errorf("%w: %w", ErrBlock, err)
	}
	if root := seal.Root(b.Block.Transactions); !slices.Equal(root[:], h.Transactions) {
		return fmt.Errorf("%w: the transactions do not match the header", ErrBlock)
	}
	return e.commit(b.Block, e.trimCertificate(b.Certificate, m))
}

// trimCertificate removes invalid and duplicate votes from a verified certificate, because peers
// verify every vote in it.
func (e *Engine) trimCertificate(c *ledgerv1.Certificate, m *members) *ledgerv1.Certificate {
	if len(c.Signatures) == m.quorum {
		return c
	}
	trimmed := proto.Clone(c).(*ledgerv1.Certificate)
	vote := seal.VoteOf(c, m.set.Version)
	seen := map[string]bool{}
	trimmed.Signatures = slices.DeleteFunc(trimmed.Signatures, func(s *ledgerv1.ValidatorSignature) bool {
		if seen[string(s.Validator)] || !light.Member(m.set, s.Validator) || !seal.VerifyVote(e.cfg.Chain, vote, s.Validator, s.Signature) {
			return true
		}
		seen[string(s.Validator)] = true
		return false
	})
	return trimmed
}
