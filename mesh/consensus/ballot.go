package consensus

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"slices"
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// decisionTicks is the time between two copies of the decision that a peer gets while its Vote is
// missing. The validators that have voted take turns, because a decision contains the whole block.
const decisionTicks = ticksPerHeartbeat / 2

// ballot agrees on the block at one height, in these stages:
//
//	awaiting -> idle -> in rounds -> decided -> voted -> certified
//
// It awaits other validators only during an upgrade, and is idle while no transaction is pending.
// CometBFT's rounds or a peer supply the decision. The decision is stored, and only then is the Vote
// signed. A quorum of Votes is the block's certificate.
//
// The instance's goroutine owns the fields, except the atomic ones, which CometBFT also sets.
type ballot struct {
	in      *instance
	e       *Engine
	members *members
	peers   []Key
	at      Place // its Proposer leads round 0
	parent  *ledgerv1.CertifiedBlock
	rounds  roundChain

	comet    *comet // nil until the rounds begin
	verified atomic.Pointer[ledgerv1.Block]
	decided  atomic.Pointer[decision]
	votes    map[Key]*ledgerv1.Vote
	invited  map[Key]bool // idle peers that were sent transactions since the last tick
	ticks    int          // since this validator voted
	repeats  repeatSchedule
}

// newBallot returns the ballot for the next block, or nil if this key is no longer a validator's.
func newBallot(in *instance) (*ballot, error) {
	e := in.e
	e.chain.Lock()
	defer e.chain.Unlock()
	m, height := e.members(), e.Height()+1
	if !m.has(e.self) {
		return nil, nil
	}
	parent, err := e.cfg.Application.Block(height - 1)
	if err != nil && height > 1 { // An Application need not have a block 0.
		return nil, fmt.Errorf("block %d: %w", height-1, err)
	}
	var previous []byte
	if h, err := light.ParseHeader("", parent.GetBlock().GetHeader()); err == nil {
		previous = h.Proposer
	}
	at := Place{Height: height, Proposer: m.leader(height, previous), ValidatorsVersion: m.set.Version}
	return &ballot{
		in: in, e: e, members: m, peers: m.except(e.self), at: at, parent: parent,
		rounds: newRoundChain(e.cfg.Chain, seal.HeaderHash(parent.GetBlock().GetHeader()), at, m),
		votes:  map[Key]*ledgerv1.Vote{}, invited: map[Key]bool{},
	}, nil
}

// open resumes from the vote log and tells the peers of the new height.
func (b *ballot) open() error {
	b.in.leader.Store(&b.at.Proposer)
	raw, err := b.in.votes.readDecision(b.at.Height)
	if err != nil {
		return err
	}
	if raw != nil {
		d, err := b.rounds.parseDecision(raw)
		if err != nil {
			return fmt.Errorf("%w: decision: %w", errDamaged, err)
		}
		b.decided.Store(d)
	}
	// A validator that still runs SmartBFT may hold a certificate for this height that nobody else
	// has seen. A parent that was certified with this protocol shows that the upgrade is over.
	upgraded := b.at.Height > 1 && b.parent.GetCertificate().GetView() == viewOf(b.at.Height-1)
	var awaited []Key
	if !upgraded && !b.e.cfg.SkipUpgradeWait && b.in.hasOldVoteLog {
		awaited = b.peers
	}
	if err := b.await(awaited); err != nil {
		return err
	}
	b.e.nextBatch() // Peers would ban this validator for passing on what it drops.
	b.forwardOverdue()
	b.broadcast(frameIdle, nil)
	return nil
}

// await records the validators that have yet to show that they are upgraded and at this height.
// Once there are none, the old vote log is removed, so that a restart does not wait for them again.
func (b *ballot) await(keys []Key) error {
	b.in.awaited.Store(&keys)
	if len(keys) > 0 || !b.in.hasOldVoteLog {
		return nil
	}
	b.in.hasOldVoteLog = false
	return b.in.votes.replaceOld(b.at.Height - 1)
}

func (b *ballot) awaited() []Key { return *b.in.awaited.Load() }

// forwardOverdue sends the leader the transactions that the last block left out although it had
// capacity. The leader has probably not received them.
func (b *ballot) forwardOverdue() {
	overdue := b.in.overdue
	b.in.overdue = b.e.pending.last()
	included := b.parent.GetBlock().GetTransactions()
	cfg := b.e.cfg
	if b.at.Proposer == b.e.self || len(included) >= cfg.BatchCount || totalBytes(included) > cfg.BatchBytes/2 {
		return
	}
	if txs := b.e.pending.oldest(cfg.BatchCount, cfg.BatchBytes, overdue); len(txs) > 0 {
		b.send(b.at.Proposer, frameTxs, encodePayload(txs))
	}
}

func (b *ballot) send(to Key, kind frameKind, body []byte) {
	b.e.send(to, frame{kind: kind, height: b.at.Height, body: body})
}

func (b *ballot) broadcast(kind frameKind, body []byte) {
	for _, k := range b.peers {
		b.send(k, kind, body)
	}
}

// advance begins the rounds if there is work, and votes once there is a decision. Only a pending
// transaction begins the rounds, so a peer cannot make an idle ledger run them or produce empty blocks.
func (b *ballot) advance() error {
	d := b.decided.Load()
	switch {
	case d != nil && b.votes[b.e.self] == nil:
		return b.vote(d)
	case d == nil && b.comet == nil && len(b.awaited()) == 0 && len(b.e.nextBatch()) > 0:
		c, err := startComet(b)
		b.comet = c
		return err
	}
	return nil
}

// decide makes a decision durable. CometBFT's goroutine also calls it. Two valid decisions are for
// the same block, so it does not matter which of them is stored last.
func (b *ballot) decide(d *decision) error {
	if b.decided.Load() != nil {
		return nil
	}
	if err := b.in.votes.writeDecision(b.at.Height, d.encoded); err != nil {
		return err
	}
	b.decided.CompareAndSwap(nil, d)
	b.in.wake()
	return nil
}

func (b *ballot) vote(d *decision) error {
	hash := seal.HeaderHash(d.block.Header)
	v := seal.VoteOf(b.certificate(hash[:]), b.at.ValidatorsVersion)
	if err := b.in.votes.record(finalStep(b.at.Height), seal.VoteText(b.e.cfg.Chain, v), nil); err != nil {
		return err
	}
	v.Signature = seal.SignVote(b.e.cfg.Chain, v, b.e.cfg.Key)
	b.votes[b.e.self] = v
	b.in.voted.Store(b.at.Height)
	b.broadcastVote()
	b.certify()
	return nil
}

func (b *ballot) broadcastVote() {
	if encoded, err := proto.Marshal(b.votes[b.e.self]); err == nil {
		b.broadcast(frameVote, encoded)
	}
}

// viewOf returns the only view in which Votes for a height are signed. Any two such Votes for
// different blocks are therefore evidence. SmartBFT never reached these views, so a Vote from before
// an upgrade and one from after it are not.
func viewOf(height uint64) uint64 { return height << 24 }

// certificate returns a certificate without signatures. Its metadata is the view and the height as
// fields 1 and 2 of a protobuf message, which followers of earlier releases require.
func (b *ballot) certificate(block []byte) *ledgerv1.Certificate {
	height := b.at.Height
	metadata := binary.AppendUvarint(protowire.AppendTag(nil, 1, protowire.VarintType), viewOf(height))
	metadata = binary.AppendUvarint(protowire.AppendTag(metadata, 2, protowire.VarintType), height)
	return &ledgerv1.Certificate{Height: height, Block: block, View: viewOf(height), Metadata: metadata}
}

// certify commits the block if a quorum has voted for it. The Votes may arrive before this
// validator's own decision.
func (b *ballot) certify() {
	block := b.verified.Load()
	if d := b.decided.Load(); d != nil {
		block = d.block
	}
	if block == nil {
		return
	}
	hash := seal.HeaderHash(block.Header)
	c := b.certificate(hash[:])
	for _, k := range b.members.keys {
		if v := b.votes[k]; bytes.Equal(v.GetBlock(), hash[:]) {
			c.Signatures = append(c.Signatures, &ledgerv1.ValidatorSignature{Validator: k[:], Signature: v.Signature})
		}
	}
	if len(c.Signatures) < b.members.quorum {
		return
	}
	b.e.chain.Lock()
	defer b.e.chain.Unlock()
	if b.e.Height() >= b.at.Height {
		return
	}
	if err := b.e.commit(block, c); err != nil {
		b.e.failPermanently(err)
		b.in.cancel()
	}
}

// tick repeats whatever a peer may have missed.
func (b *ballot) tick() {
	clear(b.invited)
	busy := b.comet != nil || len(b.awaited()) > 0 || len(b.votes) > 0
	if busy && b.repeats.tick() {
		b.repeat()
	}
	if b.votes[b.e.self] != nil {
		b.spreadDecision()
	}
}

// repeat sends this validator's status, and its Vote if it has one.
func (b *ballot) repeat() {
	if b.comet != nil {
		b.comet.repeat()
	} else {
		b.broadcast(frameStatus, nil)
	}
	if b.votes[b.e.self] != nil {
		b.broadcastVote()
	}
}

// spreadDecision sends the decision to the peers whose Vote is missing, if it is this validator's turn.
func (b *ballot) spreadDecision() {
	b.ticks++
	n, own := len(b.members.keys), slices.Index(b.members.keys, b.e.self)
	for i, k := range b.members.keys {
		turn := (own - i + n) % n // from 1 to n-1 for a peer
		if b.votes[k] == nil && b.ticks%(decisionTicks*(n-1)) == decisionTicks*turn-decisionTicks/2 {
			b.send(k, frameDecision, b.decided.Load().encoded)
		}
	}
}

// receive handles a frame from a peer, and returns an error if the peer has violated the protocol.
func (b *ballot) receive(from Key, f frame) error {
	if !b.members.has(from) {
		return nil
	}
	if f.kind == frameStatus && (f.height != b.at.Height || b.comet == nil) {
		b.send(from, frameIdle, nil)
	}
	if f.kind == frameVote {
		if err := b.receiveVote(from, f); err != nil {
			return err
		}
	}
	if f.height != b.at.Height {
		return nil
	}
	if slices.Contains(b.awaited(), from) {
		rest := slices.DeleteFunc(slices.Clone(b.awaited()), func(k Key) bool { return k == from })
		if err := b.await(rest); err != nil {
			b.in.fail(err)
		}
	}
	switch f.kind {
	case frameIdle:
		b.invite(from)
	case frameStatus, frameComet:
		if b.comet != nil && len(f.body) > 0 {
			return b.comet.receive(from, f)
		}
	case frameDecision:
		return b.receiveDecision(f.body)
	case frameVote, frameTxs: // These are handled at any height.
	}
	return nil
}

// invite sends transactions to an idle peer, so that it joins the rounds.
func (b *ballot) invite(to Key) {
	if b.comet == nil || b.invited[to] || b.decided.Load() != nil {
		return
	}
	b.invited[to] = true
	b.send(to, frameTxs, encodePayload(b.e.pending.ends()))
}

func (b *ballot) receiveVote(from Key, f frame) error {
	v := new(ledgerv1.Vote)
	err := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(f.body, v)
	if err != nil || v.Height != f.height || seal.VoteText("", v) == nil || len(v.Signature) != ed25519.SignatureSize {
		return fmt.Errorf("%w: invalid Vote", ErrFrame)
	}
	// The detector keeps only a few Votes of a validator, which those that cannot conflict must not displace.
	if v.View == viewOf(v.Height) && v.ValidatorsVersion == b.at.ValidatorsVersion {
		b.e.detector.observe(from, v, b.at.Height-1)
	}
	if f.height != b.at.Height || b.votes[from] != nil {
		return nil
	}
	expected := seal.VoteOf(b.certificate(v.Block), b.at.ValidatorsVersion)
	if !seal.VerifyVote(b.e.cfg.Chain, expected, from[:], v.Signature) {
		return fmt.Errorf("%w: invalid signature of a Vote", ErrFrame)
	}
	b.votes[from] = v
	b.certify()
	return nil
}

func (b *ballot) receiveDecision(raw []byte) error {
	if b.decided.Load() != nil {
		return nil
	}
	d, err := b.rounds.parseDecision(raw)
	if err != nil {
		return fmt.Errorf("%w: decision: %w", ErrFrame, err)
	}
	if err := b.decide(d); err != nil {
		b.in.fail(err)
	}
	return nil
}

// close stops the rounds. It discards their records once the chain has the block.
func (b *ballot) close() {
	if b.comet != nil {
		b.comet.stop()
	}
	if b.e.Height() >= b.at.Height {
		b.in.votes.discard(b.at.Height)
	}
}
