package rogue

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/hyperledger-labs/SmartBFT/smartbftprotos"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxRecorded bounds the number of frames that are recorded for replay.
const maxRecorded = 4096

// frameConsensus is the first byte of a frame that holds a consensus message.
const frameConsensus = 1

// faultyTransport wraps a Transport to record and modify frames.
type faultyTransport struct {
	consensus.Transport
	r *Rogue

	mu       sync.Mutex
	others   []consensus.Key
	recorded [][]byte // frames that were sent or received
	newViews [][]byte // the NewViews among them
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

// Send records a frame, and tampers with it if Propose or Vote is enabled.
func (w *faultyTransport) Send(to consensus.Key, frame []byte) bool {
	w.record(frame)
	if len(frame) < 2 || frame[0] != frameConsensus || !w.r.enabled(Propose) && !w.r.enabled(Vote) {
		return w.Transport.Send(to, frame)
	}
	m := new(smartbftprotos.Message)
	if proto.Unmarshal(frame[1:], m) != nil {
		return w.Transport.Send(to, frame)
	}
	done := true
	for _, m := range w.tamper(to, m) {
		b, err := proto.Marshal(m)
		done = err == nil && w.Transport.Send(to, append([]byte{frameConsensus}, b...)) && done
	}
	return done
}

// tamper returns the messages to send instead of m.
func (w *faultyTransport) tamper(to consensus.Key, m *smartbftprotos.Message) []*smartbftprotos.Message {
	if p := m.GetPrePrepare().GetProposal(); p != nil && w.r.enabled(Propose) {
		w.corruptProposal(to, p)
		w.r.count(proposals)
	}
	if c := m.GetCommit(); c != nil && !c.Assist && w.r.enabled(Vote) {
		if second := w.conflictingVote(m); second != nil {
			w.r.count(votes)
			return []*smartbftprotos.Message{m, second}
		}
	}
	return []*smartbftprotos.Message{m}
}

// corruptProposal makes a proposal differ for each recipient. About half get a wrong state root,
// and the rest a different time.
func (w *faultyTransport) corruptProposal(to consensus.Key, p *smartbftprotos.Proposal) {
	h, err := light.ParseHeader("", p.Header)
	if err != nil {
		return
	}
	if to[0]&1 == 0 {
		wrong := sha256.Sum256(append(h.State, to[:]...))
		h.State = wrong[:]
	} else {
		h.TimeUs += 1 + int64(to[1])
	}
	if b, err := (proto.MarshalOptions{Deterministic: true}).Marshal(h); err == nil {
		p.Header = b
	}
}

// conflictingVote returns a signed commit for a nonexistent block at the same height and view as m.
func (w *faultyTransport) conflictingVote(m *smartbftprotos.Message) *smartbftprotos.Message {
	other := proto.CloneOf(m)
	c := other.GetCommit()
	note := c.GetSignature().GetMsg()
	if len(note) != 2*sha256.Size+8 {
		return nil
	}
	block := sha256.Sum256(note[:32])
	v := &ledgerv1.Vote{
		Height: c.Seq, View: c.View, Block: block[:], Metadata: note[32:64], ValidatorsVersion: binary.BigEndian.Uint64(note[64:]),
	}
	c.Signature.Value = seal.SignVote(w.r.chain.ID(), v, w.r.cfg.Key)
	c.Signature.Msg = slices.Concat(v.Block, note[32:])
	return other
}

func (w *faultyTransport) record(frame []byte) {
	if len(frame) < 2 || frame[0] != frameConsensus || len(frame) > 64<<10 {
		return
	}
	m := new(smartbftprotos.Message)
	isNewView := proto.Unmarshal(frame[1:], m) == nil && m.GetNewView() != nil
	w.mu.Lock()
	defer w.mu.Unlock()
	if isNewView && len(w.newViews) < 64 {
		w.newViews = append(w.newViews, frame)
	}
	if len(w.recorded) < maxRecorded {
		w.recorded = append(w.recorded, frame)
		return
	}
	w.recorded[w.next] = frame
	w.next = (w.next + 1) % maxRecorded
}
