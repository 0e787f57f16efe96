package consensus

import (
	"sync"

	"github.com/hyperledger-labs/SmartBFT/smartbftprotos"
	"google.golang.org/protobuf/proto"
)

// SmartBFT sends each message about a block only once. A peer that is starting, or whose stream is
// breaking, never receives it. Likewise, a leader that restarts with a proposal in its vote log
// never proposes it again. In both cases the chain stalls until validators complain about the
// leader. The latest messages are therefore retransmitted until their block is final.
// Retransmission is always safe, and a peer that is one block ahead replies with the votes that
// this validator lacks.

// maxRetransmitGap is the largest number of feedLoop ticks between two retransmissions.
const maxRetransmitGap = 8

// sentMessages holds the latest messages that this validator sent about a block: its votes and, if
// it is the leader, the proposal.
type sentMessages struct {
	mu           sync.Mutex // held during retransmission, to keep it in order with newer messages
	view, height uint64
	frames       [3][]byte // proposal, prepare, commit
	ticks, next  int       // ticks at this height, and the tick of the next retransmission
}

// record stores a message that is about to be sent. A view-change message discards the stored
// messages, which belong to the old view.
func (s *sentMessages) record(m *message, frame []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch c := m.GetContent().(type) {
	case *smartbftprotos.Message_PrePrepare:
		s.store(c.PrePrepare.GetView(), c.PrePrepare.GetSeq(), 0, frame)
	case *smartbftprotos.Message_Prepare:
		if !c.Prepare.GetAssist() {
			s.store(c.Prepare.GetView(), c.Prepare.GetSeq(), 1, frame)
		}
	case *smartbftprotos.Message_Commit:
		if !c.Commit.GetAssist() {
			s.store(c.Commit.GetView(), c.Commit.GetSeq(), 2, frame)
		}
	case *smartbftprotos.Message_ViewChange, *smartbftprotos.Message_ViewData, *smartbftprotos.Message_NewView:
		s.reset()
	}
}

// store saves a frame, and discards those of any other view or height. The caller must hold mu.
func (s *sentMessages) store(view, height uint64, kind int, frame []byte) {
	if s.view != view || s.height != height {
		s.reset()
		s.view, s.height = view, height
	}
	s.frames[kind] = frame
}

// reset discards the stored frames. The caller must hold mu.
func (s *sentMessages) reset() {
	s.view, s.height, s.frames, s.ticks, s.next = 0, 0, [3][]byte{}, 0, 2
}

// viewStarted discards the stored frames if they belong to an earlier view.
func (s *sentMessages) viewStarted(view uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.view < view {
		s.reset()
	}
}

// retransmit is called at every tick and passes the stored frames to send when they are due. That
// is first at the second tick with the same block in flight, and then at growing intervals.
func (s *sentMessages) retransmit(tip uint64, send func(frame []byte)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.height != tip+1 {
		return
	}
	if s.ticks++; s.ticks < s.next {
		return
	}
	s.next = s.ticks + min(s.ticks, maxRetransmitGap)
	for _, f := range s.frames {
		if f != nil {
			send(f)
		}
	}
}

// restoreSent records the proposal and prepare found in the vote log for retransmission. After a
// restart, SmartBFT itself resends only its last message about the block in flight.
func (in *instance) restoreSent(entries [][]byte) {
	for _, e := range entries {
		saved := new(smartbftprotos.SavedMessage)
		if proto.Unmarshal(e, saved) != nil { // restorable has already decoded this entry.
			continue
		}
		p := saved.GetProposedRecord()
		if p == nil {
			continue
		}
		in.restored = p.GetPrePrepare().GetSeq()
		in.engine.restoreAccepted(p.GetPrePrepare().GetProposal())
		if in.members.leader(p.GetPrePrepare().GetView()) == in.node {
			in.recordSent(&message{Content: &smartbftprotos.Message_PrePrepare{PrePrepare: p.GetPrePrepare()}})
		}
		in.recordSent(&message{Content: &smartbftprotos.Message_Prepare{Prepare: p.GetPrepare()}})
	}
}

func (in *instance) recordSent(m *message) {
	if frame, err := frameOf(m); err == nil {
		in.sent.record(m, frame)
	}
}

// retransmit sends the stored messages to all other validators if they are due.
func (in *instance) retransmit() {
	in.sent.retransmit(in.engine.height.Load(), func(frame []byte) {
		for _, node := range in.members.nodes {
			if node != in.node {
				in.send(node, frame)
			}
		}
	})
}
