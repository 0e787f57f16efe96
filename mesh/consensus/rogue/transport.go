package rogue

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"slices"
	"sync"

	conspb "github.com/cometbft/cometbft/proto/tendermint/consensus"
	typespb "github.com/cometbft/cometbft/proto/tendermint/types"
	"github.com/cometbft/cometbft/types"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxRecorded bounds the number of frames that are recorded for replay.
const maxRecorded = 4096

// The layout of the frames of package consensus.
const (
	frameComet       = 3 // the first byte of a frame with a message of CometBFT
	frameVote        = 4 // the first byte of a frame with a Vote
	frameHeaderBytes = 9
	linkHeaderBytes  = 32 // between the frame's header and a message of CometBFT
)

// faultyTransport wraps a Transport to record and modify frames.
type faultyTransport struct {
	consensus.Transport
	r *Rogue

	mu       sync.Mutex
	others   []consensus.Key
	recorded [][]byte // frames that were sent or received
	next     int      // index in recorded to overwrite next, once it is full
}

func newFaultyTransport(r *Rogue, t consensus.Transport) *faultyTransport {
	return &faultyTransport{Transport: t, r: r}
}

// Receive records each incoming frame before passing it to f.
func (w *faultyTransport) Receive(f func(consensus.Key, []byte) error) {
	w.Transport.Receive(func(from consensus.Key, frame []byte) error {
		w.record(frame)
		return f(from, frame)
	})
}

// Peers records the other validators as targets.
func (w *faultyTransport) Peers(validators []*ledgerv1.Validator, maxFrame int) {
	w.mu.Lock()
	w.others = nil
	for _, v := range validators {
		if k, ok := consensus.KeyOf(v.Key); ok && !bytes.Equal(v.Key, w.r.cfg.Key[32:]) {
			w.others = append(w.others, k)
		}
	}
	w.mu.Unlock()
	w.Transport.Peers(validators, maxFrame)
}

// Send records a frame, and follows it with a conflicting one if Vote or Prevote is enabled.
func (w *faultyTransport) Send(to consensus.Key, frame []byte) bool {
	w.record(frame)
	sent := w.Transport.Send(to, frame)
	var second []byte
	switch {
	case frame[0] == frameVote && w.r.enabled(Vote):
		second = w.conflictingVote(frame)
	case frame[0] == frameComet && w.r.enabled(Prevote):
		second = w.conflictingPrevote(frame)
	}
	if second != nil && w.Transport.Send(to, second) {
		w.r.count(votes)
	}
	return sent
}

// conflictingVote returns a frame with a Vote for a nonexistent block at the same height.
func (w *faultyTransport) conflictingVote(frame []byte) []byte {
	v := new(ledgerv1.Vote)
	if proto.Unmarshal(frame[frameHeaderBytes:], v) != nil {
		return nil
	}
	block := sha256.Sum256(v.Block)
	v.Block = block[:]
	v.Signature = seal.SignVote(w.r.chain.ID(), v, w.r.cfg.Key)
	encoded, err := proto.Marshal(v)
	if err != nil {
		return nil
	}
	return slices.Concat(frame[:frameHeaderBytes], encoded)
}

// conflictingPrevote returns a frame with a prevote for nothing, if the given one has this
// validator's prevote for a block. Otherwise it returns nil.
func (w *faultyTransport) conflictingPrevote(frame []byte) []byte {
	const start = frameHeaderBytes + linkHeaderBytes
	var m conspb.Message
	if m.Unmarshal(frame[start:]) != nil {
		return nil
	}
	v := m.GetVote().GetVote()
	if v.GetType() != typespb.PrevoteType || len(v.BlockID.Hash) == 0 {
		return nil
	}
	parent, err := w.r.chain.At(uint64(v.Height) - 1)
	if err != nil {
		return nil
	}
	chain, key := seal.RoundChainID(w.r.chain.ID(), parent.Hash[:]), w.r.cfg.Key
	if !bytes.Equal(v.Signature, ed25519.Sign(key, types.VoteSignBytes(chain, v))) {
		return nil
	}
	v.BlockID = typespb.BlockID{}
	v.Signature = ed25519.Sign(key, types.VoteSignBytes(chain, v))
	encoded, err := m.Marshal()
	if err != nil {
		return nil
	}
	return slices.Concat(frame[:start], encoded)
}

func (w *faultyTransport) record(frame []byte) {
	if len(frame) < 2 || len(frame) > 64<<10 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.recorded) < maxRecorded {
		w.recorded = append(w.recorded, frame)
		return
	}
	w.recorded[w.next] = frame
	w.next = (w.next + 1) % maxRecorded
}
