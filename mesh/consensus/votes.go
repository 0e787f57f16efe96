package consensus

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"

	bft "github.com/hyperledger-labs/SmartBFT/pkg/types"
	"github.com/hyperledger-labs/SmartBFT/smartbftprotos"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// A commit message carries the signature of a Vote and, in Signature.Msg, the fields of that Vote
// that the commit itself lacks. Two conflicting commits therefore prove that a validator
// equivocated, even without their blocks. The fields are the block hash (32 bytes), the metadata
// hash (32 bytes) and the validator set version (8 bytes).
const voteInfoLength = 2*sha256.Size + 8

// voteOf returns the unsigned vote for a proposal, or nil if its metadata is malformed.
func voteOf(p bft.Proposal) *ledgerv1.Vote {
	md := metadataOf(p.Metadata)
	if md == nil {
		return nil
	}
	block, metadata := seal.HeaderHash(p.Header), sha256.Sum256(p.Metadata)
	return &ledgerv1.Vote{
		Height: md.LatestSequence, View: md.ViewId, Block: block[:], Metadata: metadata[:],
		ValidatorsVersion: uint64(p.VerificationSequence),
	}
}

func encodeVoteInfo(v *ledgerv1.Vote) []byte {
	return binary.BigEndian.AppendUint64(slices.Concat(v.Block, v.Metadata), v.ValidatorsVersion)
}

// voteOfCommit returns the unverified vote in a commit message, or nil if the message is malformed.
func voteOfCommit(c *smartbftprotos.Commit) *ledgerv1.Vote {
	info := c.GetSignature().GetMsg()
	if len(info) != voteInfoLength || len(c.Signature.Value) != ed25519.SignatureSize {
		return nil
	}
	return &ledgerv1.Vote{
		Height: c.Seq, View: c.View, Block: info[:32], Metadata: info[32:64],
		ValidatorsVersion: binary.BigEndian.Uint64(info[64:]), Signature: c.Signature.Value,
	}
}

// viewDataText returns the bytes that a validator signs for its ViewData. The prefix separates them
// from every other signed text in Shardy.
func viewDataText(chain string, raw []byte) []byte {
	b := append([]byte("shardy/view/v1\x00"), byte(len(chain)))
	return append(append(b, chain...), raw...)
}

// The equivocationDetector remembers votes within rememberedHeights of the last committed block,
// and at most votesPerHeight votes for each validator and height.
const (
	rememberedHeights = 128
	votesPerHeight    = 4
)

// equivocationDetector records votes to detect validators that vote for two blocks. It verifies
// signatures only when two votes conflict, so honest validators cost it no verification.
type equivocationDetector struct {
	chain  string
	report func(*ledgerv1.VotePair)

	mu       sync.Mutex
	votes    map[voterAt][]*ledgerv1.Vote
	reported map[voterAt]bool // already reported
	swept    uint64           // height at the last prune
}

func newEquivocationDetector(chain string, report func(*ledgerv1.VotePair)) *equivocationDetector {
	return &equivocationDetector{chain: chain, report: report, votes: map[voterAt][]*ledgerv1.Vote{}, reported: map[voterAt]bool{}}
}

type voterAt struct {
	validator Key
	height    uint64
}

// observe records a vote, and reports it if it conflicts with an earlier vote at the same height
// and view. A recorded vote with an invalid signature is replaced as soon as a valid one arrives.
func (w *equivocationDetector) observe(validator Key, v *ledgerv1.Vote, tip uint64) {
	if w.report == nil || v == nil || v.Height > tip+rememberedHeights || v.Height+rememberedHeights < tip {
		return
	}
	at := voterAt{validator, v.Height}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.reported[at] {
		return
	}
	w.prune(tip)
	for i, other := range w.votes[at] {
		if other.View != v.View || other.ValidatorsVersion != v.ValidatorsVersion {
			continue
		}
		if bytes.Equal(other.Block, v.Block) && bytes.Equal(other.Signature, v.Signature) {
			return
		}
		if !seal.VerifyVote(w.chain, v, validator[:], v.Signature) {
			return
		}
		if !seal.VerifyVote(w.chain, other, validator[:], other.Signature) {
			w.votes[at][i] = v
			return
		}
		if bytes.Equal(other.Block, v.Block) {
			return
		}
		w.reported[at] = true
		delete(w.votes, at)
		w.report(&ledgerv1.VotePair{Validator: validator[:], First: other, Second: v})
		return
	}
	if len(w.votes[at]) < votesPerHeight {
		w.votes[at] = append(w.votes[at], v)
	}
}

// prune drops old entries, once every rememberedHeights blocks.
func (w *equivocationDetector) prune(tip uint64) {
	if tip < w.swept+rememberedHeights {
		return
	}
	w.swept = tip
	for at := range w.votes {
		if at.height+rememberedHeights < tip {
			delete(w.votes, at)
		}
	}
	for at := range w.reported {
		if at.height+rememberedHeights < tip {
			delete(w.reported, at)
		}
	}
}

// observeCertificate records the votes in a certificate.
func (w *equivocationDetector) observeCertificate(c *ledgerv1.Certificate, version, tip uint64) {
	if w.report == nil {
		return
	}
	for _, s := range c.Signatures {
		v := seal.VoteOf(c, version)
		v.Signature = s.Signature
		if k, ok := KeyOf(s.Validator); ok {
			w.observe(k, v, tip)
		}
	}
}
