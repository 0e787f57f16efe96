package consensus

import (
	"bytes"
	"sync"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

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
