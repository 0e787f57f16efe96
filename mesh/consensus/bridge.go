package consensus

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"time"

	bft "github.com/hyperledger-labs/SmartBFT/pkg/types"
	"github.com/hyperledger-labs/SmartBFT/smartbftprotos"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// This file has the methods of instance that implement the interfaces through which SmartBFT calls
// its application.

var (
	errProposal         = errors.New("invalid proposal")
	errSignature        = errors.New("invalid signature")
	errOutdated         = errors.New("the validator set has changed")
	errAlreadyCommitted = errors.New("transaction is already committed")
)

// AssembleProposal builds the leader's next block.
func (in *instance) AssembleProposal(metadata []byte, txs [][]byte) bft.Proposal {
	md := metadataOf(metadata)
	e := in.engine
	e.chain.Lock()
	defer e.chain.Unlock()
	if in.outdated() {
		return bft.Proposal{Metadata: metadata} // VerifyProposal refuses it before it is sent.
	}
	if e.hasAccepted(md) {
		return e.accepted
	}
	m := in.members
	at := Place{Height: md.GetLatestSequence(), Proposer: m.keys[m.leader(md.GetViewId())], ValidatorsVersion: m.set.Version}
	// SmartBFT's pool may still hold transactions that are already committed, because their block
	// was fetched from a peer or a slow peer forwarded them late.
	txs = slices.DeleteFunc(txs, func(tx []byte) bool {
		done := e.pending.isCommitted(sha256.Sum256(tx))
		if done {
			in.removeFromPool(tx)
		}
		return done
	})
	header, err := e.cfg.Application.Propose(at, txs, time.Now())
	if err != nil {
		in.fail(fmt.Errorf("propose height %d: %w", at.Height, err))
		runtime.Goexit()
	}
	p := bft.Proposal{
		Header: header, Payload: encodePayload(txs), Metadata: metadata, VerificationSequence: int64(m.set.Version),
	}
	e.accepted = p
	return p
}

// VerifyProposal fully validates a proposed block before this validator votes for it.
func (in *instance) VerifyProposal(p bft.Proposal) ([]bft.RequestInfo, error) {
	e := in.engine
	e.chain.Lock()
	defer e.chain.Unlock()
	m := in.members
	md := metadataOf(p.Metadata)
	switch {
	case in.outdated():
		return nil, errOutdated
	case md == nil || len(p.Metadata) > light.MaxMetadataBytes || len(md.BlackList) > 0 || len(md.PrevCommitSignatureDigest) > 0:
		return nil, fmt.Errorf("%w: invalid metadata", errProposal)
	case md.LatestSequence != e.height.Load()+1:
		return nil, fmt.Errorf("%w: height %d does not follow height %d", errProposal, md.LatestSequence, e.height.Load())
	case uint64(p.VerificationSequence) != m.set.Version:
		return nil, fmt.Errorf("%w: validator set version %d, want %d", errProposal, p.VerificationSequence, m.set.Version)
	case e.hasAccepted(md) && !sameProposal(e.accepted, p):
		return nil, fmt.Errorf("%w: view %d already has another proposal for height %d", errProposal, md.ViewId, md.LatestSequence)
	case len(p.Header) > light.MaxHeaderBytes:
		return nil, fmt.Errorf("%w: header is too large (%d bytes)", errProposal, len(p.Header))
	}
	b, err := in.decodeBatch(p.Payload)
	if err != nil {
		return nil, err
	}
	if err := checkHeaderMatches(e.cfg.Chain, p, b.txs); err != nil {
		return nil, err
	}
	in.lastMatched.Store(&p)
	if sameProposal(e.accepted, p) { // This validator has already executed the block.
		return b.infos, nil
	}
	at := Place{Height: md.LatestSequence, Proposer: m.keys[m.leader(md.ViewId)], ValidatorsVersion: m.set.Version}
	if err := e.cfg.Application.Verify(at, &ledgerv1.Block{Header: p.Header, Transactions: b.txs}); err != nil {
		e.log.Warn("rejected a proposed block", "height", at.Height, "proposer", at.Proposer, "err", err)
		return nil, fmt.Errorf("%w: %w", errProposal, err)
	}
	e.accepted = p
	return b.infos, nil
}

// hasAccepted reports whether the accepted proposal is for the view and the height in md. The caller
// must hold chain.
func (e *Engine) hasAccepted(md *smartbftprotos.ViewMetadata) bool {
	accepted := metadataOf(e.accepted.Metadata)
	return accepted.GetViewId() == md.GetViewId() && accepted.GetLatestSequence() == md.GetLatestSequence()
}

// restoreAccepted remembers a proposal from the vote log.
func (e *Engine) restoreAccepted(p *smartbftprotos.Proposal) {
	e.chain.Lock()
	defer e.chain.Unlock()
	e.accepted = bft.Proposal{
		Header: p.GetHeader(), Payload: p.GetPayload(), Metadata: p.GetMetadata(), VerificationSequence: int64(p.GetVerificationSequence()),
	}
}

// batch is a decoded proposal payload.
type batch struct {
	payload []byte
	txs     [][]byte
	ids     []txID
	infos   []bft.RequestInfo // read-only
}

// decodeBatch decodes a payload. It caches the last result, because every protocol step needs the
// payload of the block in flight.
func (in *instance) decodeBatch(payload []byte) (*batch, error) {
	if last := in.lastBatch.Load(); last != nil && bytes.Equal(last.payload, payload) {
		return last, nil
	}
	txs, err := decodePayload(payload)
	if err != nil {
		return nil, err
	}
	b := &batch{payload: payload, txs: txs, ids: idsOf(txs), infos: make([]bft.RequestInfo, len(txs))}
	for i, id := range b.ids {
		b.infos[i] = infoOf(id)
	}
	in.lastBatch.Store(b)
	return b, nil
}

// removeFromPool removes a transaction from SmartBFT's pool. SmartBFT does not do this itself for
// blocks that were fetched from peers.
func (in *instance) removeFromPool(tx []byte) {
	if in.ready.Load() {
		_ = in.core.Pool.RemoveRequest(infoOf(sha256.Sum256(tx))) // The transaction may not be in the pool.
	}
}

func sameProposal(a, b bft.Proposal) bool {
	return a.VerificationSequence == b.VerificationSequence && bytes.Equal(a.Header, b.Header) &&
		bytes.Equal(a.Metadata, b.Metadata) && bytes.Equal(a.Payload, b.Payload)
}

// Deliver commits a block that the validators have agreed on.
func (in *instance) Deliver(p bft.Proposal, signatures []bft.Signature) bft.Reconfig {
	e := in.engine
	e.chain.Lock()
	defer e.chain.Unlock()
	if in.outdated() {
		return bft.Reconfig{}
	}
	md := metadataOf(p.Metadata)
	b, err := in.decodeBatch(p.Payload)
	if md == nil || err != nil {
		e.failPermanently(fmt.Errorf("validators agreed on a malformed block: %w", errors.Join(errProposal, err)))
		runtime.Goexit()
	}
	if md.LatestSequence > e.height.Load() {
		block := &ledgerv1.Block{Header: p.Header, Transactions: b.txs}
		if err := e.commit(block, b.ids, certificateOf(p, md, signatures, in.members)); err != nil {
			e.failPermanently(err)
			runtime.Goexit()
		}
	}
	// SmartBFT does not track the transactions of a proposal restored from the vote log, and would
	// propose them again.
	if md.LatestSequence == in.restored {
		for _, info := range b.infos {
			_ = in.core.Pool.RemoveRequest(info) // The transaction may not be in the pool.
		}
	}
	return bft.Reconfig{}
}

// certificateOf builds the certificate that proves a block final. The signatures are sorted by node
// ID.
func certificateOf(p bft.Proposal, md *smartbftprotos.ViewMetadata, signatures []bft.Signature, m *members) *ledgerv1.Certificate {
	hash := seal.HeaderHash(p.Header)
	c := &ledgerv1.Certificate{Height: md.LatestSequence, Block: hash[:], View: md.ViewId, Metadata: p.Metadata}
	byNode := map[uint64][]byte{}
	for _, s := range signatures {
		byNode[s.ID] = s.Value
	}
	for _, node := range m.nodes {
		if signature := byNode[node]; signature != nil {
			key := m.keys[node]
			c.Signatures = append(c.Signatures, &ledgerv1.ValidatorSignature{Validator: key[:], Signature: signature})
		}
	}
	return c
}

// decisionOf converts a committed block to SmartBFT's representation.
func decisionOf(b *ledgerv1.CertifiedBlock) (bft.Decision, error) {
	h, err := light.ParseHeader("", b.GetBlock().GetHeader())
	if err != nil {
		return bft.Decision{}, err
	}
	d := bft.Decision{Proposal: bft.Proposal{
		Header: b.Block.Header, Payload: encodePayload(b.Block.Transactions), Metadata: b.GetCertificate().GetMetadata(),
		VerificationSequence: int64(h.ValidatorsVersion),
	}}
	vote := voteOf(d.Proposal)
	if vote == nil || vote.Height != h.Height {
		return bft.Decision{}, fmt.Errorf("%w: metadata does not match height %d", errProposal, h.Height)
	}
	for _, s := range b.GetCertificate().GetSignatures() {
		if k, ok := KeyOf(s.Validator); ok {
			d.Signatures = append(d.Signatures, bft.Signature{ID: nodeOf(k), Value: s.Signature, Msg: encodeVoteInfo(vote)})
		}
	}
	return d, nil
}

// Sync pulls missing blocks from peers. Messages that arrive meanwhile are held until SmartBFT has
// collected the state of the other validators and restarted its view.
func (in *instance) Sync() bft.SyncResponse {
	e := in.engine
	in.ingress.pausing(math.MaxInt32)
	e.pull(in.ctx)
	in.ingress.pausing(int(in.core.Config.CollectTimeout/e.cfg.Tick) + 2)
	e.chain.Lock()
	defer e.chain.Unlock()
	var r bft.SyncResponse
	if h := e.height.Load(); h > 0 {
		d, err := e.decision(h)
		if err != nil {
			e.failPermanently(err)
			runtime.Goexit()
		}
		r.Latest = d
	}
	return r
}

// VerifyRequest checks a transaction that a follower has forwarded.
func (in *instance) VerifyRequest(tx []byte) (bft.RequestInfo, error) {
	if in.engine.pending.isCommitted(sha256.Sum256(tx)) {
		return bft.RequestInfo{}, errAlreadyCommitted
	}
	if err := in.engine.cfg.Application.Check(tx); err != nil {
		return bft.RequestInfo{}, err
	}
	return infoOf(sha256.Sum256(tx)), nil
}

// RequestID returns the ID of a transaction. SmartBFT calls it several times for the transaction
// that offer is adding to its pool, so that ID is cached.
func (in *instance) RequestID(tx []byte) bft.RequestInfo {
	if o := in.offered.Load(); o != nil && len(tx) == len(o.tx) && len(tx) > 0 && &tx[0] == &o.tx[0] {
		return o.info
	}
	return infoOf(sha256.Sum256(tx))
}

// offeredTx caches the ID of the transaction that instance.offer last added to SmartBFT's pool. The
// address of its first byte identifies the transaction, because the bytes are never modified and
// this reference keeps their memory from being reused.
type offeredTx struct {
	tx   []byte
	info bft.RequestInfo
}

// RequestsFromProposal returns the IDs of the transactions in a proposal.
func (in *instance) RequestsFromProposal(p bft.Proposal) []bft.RequestInfo {
	b, err := in.decodeBatch(p.Payload)
	if err != nil {
		return nil
	}
	return b.infos
}

// infoOf converts a transaction ID to SmartBFT's form. SmartBFT only compares and logs IDs.
func infoOf(id txID) bft.RequestInfo { return bft.RequestInfo{ID: string(id[:])} }

func idsOf(txs [][]byte) []txID {
	ids := make([]txID, len(txs))
	for i, tx := range txs {
		ids[i] = sha256.Sum256(tx)
	}
	return ids
}

// SignProposal signs a vote for a block. The second argument is for leader rotation, which is
// disabled.
func (in *instance) SignProposal(p bft.Proposal, _ []byte) *bft.Signature {
	vote := voteOf(p)
	if vote == nil {
		in.fail(fmt.Errorf("%w: cannot vote because the metadata is malformed", errProposal))
		runtime.Goexit()
	}
	return &bft.Signature{ID: in.node, Value: seal.SignVote(in.engine.cfg.Chain, vote, in.engine.cfg.Key), Msg: encodeVoteInfo(vote)}
}

// VerifyConsenterSig verifies a validator's vote for a block.
func (in *instance) VerifyConsenterSig(s bft.Signature, p bft.Proposal) ([]byte, error) {
	vote, m := voteOf(p), in.members
	key, known := m.keys[s.ID]
	if !known || vote == nil || !in.matchesHeader(p) || !bytes.Equal(s.Msg, encodeVoteInfo(vote)) || !seal.VerifyVote(in.engine.cfg.Chain, vote, key[:], s.Value) {
		return nil, errSignature
	}
	return nil, nil
}

// matchesHeader reports whether the payload and metadata of a proposal match its header. The check
// is needed because a vote does not sign the payload itself, and during a view change SmartBFT
// accepts a block after verifying only its votes.
func (in *instance) matchesHeader(p bft.Proposal) bool {
	if last := in.lastMatched.Load(); last != nil && sameProposal(*last, p) {
		return true
	}
	b, err := in.decodeBatch(p.Payload)
	if err != nil || checkHeaderMatches(in.engine.cfg.Chain, p, b.txs) != nil {
		return false
	}
	in.lastMatched.Store(&p)
	return true
}

// checkHeaderMatches compares a proposal's header with its metadata, validator set version and
// transactions.
func checkHeaderMatches(chain string, p bft.Proposal, txs [][]byte) error {
	h, err := light.ParseHeader(chain, p.Header)
	if err != nil {
		return err
	}
	md, root := metadataOf(p.Metadata), seal.Root(txs)
	switch {
	case md == nil || md.LatestSequence != h.Height || len(p.Metadata) > light.MaxMetadataBytes:
		return fmt.Errorf("%w: metadata is invalid or for another height", errProposal)
	case h.ValidatorsVersion != uint64(p.VerificationSequence):
		return fmt.Errorf("%w: header names another validator set version", errProposal)
	case !bytes.Equal(h.Transactions, root[:]):
		return fmt.Errorf("%w: transactions do not match the header", errProposal)
	}
	return nil
}

// Sign signs this validator's ViewData for a view change.
func (in *instance) Sign(raw []byte) []byte {
	return ed25519.Sign(in.engine.cfg.Key, viewDataText(in.engine.cfg.Chain, raw))
}

// VerifySignature verifies a validator's signature of its ViewData.
func (in *instance) VerifySignature(s bft.Signature) error {
	key, known := in.members.keys[s.ID]
	if !known || !seal.Verify(key[:], viewDataText(in.engine.cfg.Chain, s.Msg), s.Value) {
		return errSignature
	}
	return nil
}

// VerificationSequence returns the version of the validator set.
func (in *instance) VerificationSequence() uint64 { return in.members.set.Version }

// AuxiliaryData is used only for leader rotation, which is disabled.
func (in *instance) AuxiliaryData([]byte) []byte { return nil }

// MembershipChange is used only for leader rotation, which is disabled.
func (in *instance) MembershipChange() bool { return false }

// Nodes returns the node IDs of the validators.
func (in *instance) Nodes() []uint64 { return in.members.nodes }

// The first byte of a frame between validators gives its kind.
const (
	frameConsensus byte = iota + 1
	frameTransaction
)

// SendConsensus sends a protocol message to one validator. For a broadcast, SmartBFT calls it once
// per peer with the same message, so the encoding is cached.
func (in *instance) SendConsensus(node uint64, m *message) {
	if in.stopped.Load() || in.outdated() {
		return
	}
	last := in.lastSent.Load()
	if last == nil || last.m != m {
		b, err := frameOf(m)
		if err != nil {
			return // Marshalling fails only for invalid UTF-8, which these messages do not contain.
		}
		last = &encodedMessage{m, b}
		in.lastSent.Store(last)
		in.sent.record(m, b)
	}
	in.send(node, last.frame)
}

func frameOf(m *message) ([]byte, error) {
	return proto.MarshalOptions{}.MarshalAppend([]byte{frameConsensus}, m)
}

type encodedMessage struct {
	m     *message
	frame []byte
}

// SendTransaction forwards a transaction to the leader.
func (in *instance) SendTransaction(node uint64, tx []byte) {
	in.send(node, append([]byte{frameTransaction}, tx...))
}

func (in *instance) send(node uint64, frame []byte) {
	if key, ok := in.members.keys[node]; ok && !in.engine.cfg.Transport.Send(key, frame) {
		in.engine.dropped.Add(1)
	}
}
