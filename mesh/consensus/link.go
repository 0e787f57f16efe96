package consensus

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"time"

	cmt "github.com/cometbft/cometbft/consensus"
	cmttypes "github.com/cometbft/cometbft/consensus/types"
	"github.com/cometbft/cometbft/p2p"
	conspb "github.com/cometbft/cometbft/proto/tendermint/consensus"
	"github.com/cometbft/cometbft/types"
	gogoproto "github.com/cosmos/gogoproto/proto"
	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// linkHeader begins the frames between two runs of CometBFT. It is encoded as four big-endian numbers.
type linkHeader struct {
	From uint64 // the sender's session
	To   uint64 // the receiver's session, or 0 if the sender has yet to learn it
	Sent uint64 // messages sent to that session, including one in this frame
	Gaps uint64 // how often the sender has noticed that frames of the receiver were lost
}

const (
	linkHeaderBytes = 4 * 8
	// maxMessageBytes bounds a message of the reactor. The largest is a part of a block with its proof.
	maxMessageBytes = int(types.BlockPartSizeBytes) + 4<<10
	// partRate limits the bytes of blocks that are sent to one peer per second. A peer can ask for a
	// block again and again.
	partRate = 4 * maxCometBlock
)

// link connects the reactor with one peer. The reactor expects a reliable connection and sends
// everything once, but a Transport may lose frames. A link therefore numbers its messages. When the
// peer reports a gap, the link presents it to the reactor as newly connected, and the reactor sends
// everything again.
type link struct {
	c     *comet
	key   Key
	parts *rate.Limiter
	ctx   context.Context // done when the link is closed
	close context.CancelFunc

	mu     sync.Mutex // held while sending, so that frames leave in the order of their numbers
	header linkHeader // of the last frame that was sent
	peer   *remote    // the current connection; nil until the peer's session is known

	// The instance's goroutine owns the remaining fields.
	received    uint64 // the peer's last Sent
	peerGaps    uint64 // the peer's last Gaps
	stale       bool   // the next repeat must reconnect
	reconnected bool   // since the last repeat
}

func newLink(c *comet, key Key) *link {
	l := &link{c: c, key: key, header: linkHeader{From: c.session}, parts: rate.NewLimiter(partRate, 2*maxCometBlock)}
	l.ctx, l.close = context.WithCancel(c.b.in.ctx)
	return l
}

// sendLocked sends a frame with the current header. l.mu must be held.
func (l *link) sendLocked(kind frameKind, message []byte) {
	body := make([]byte, 0, linkHeaderBytes+len(message))
	for _, n := range []uint64{l.header.From, l.header.To, l.header.Sent, l.header.Gaps} {
		body = binary.BigEndian.AppendUint64(body, n)
	}
	l.c.b.send(l.key, kind, append(body, message...))
}

func (l *link) sendStatus() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sendLocked(frameStatus, nil)
}

// send sends a message, unless p is not the current connection.
func (l *link) send(p *remote, m gogoproto.Message) {
	encoded, err := encodeMessage(m)
	if err != nil {
		l.c.b.in.fail(fmt.Errorf("%w: %w", ErrLibrary, err))
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if p != nil && p == l.peer && l.ctx.Err() == nil {
		l.header.Sent++
		l.sendLocked(frameComet, encoded)
	}
}

func (l *link) current() *remote {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.peer
}

func (l *link) sendCurrent(m gogoproto.Message) { l.send(l.current(), m) }

// repeat repairs the connection if the peer has missed frames, and sends a status, by which the peer
// notices the loss of the latest ones.
func (l *link) repeat() {
	l.reconnected = false
	if l.stale {
		l.connect(l.current().step())
	}
	l.sendStatus()
}

// connect presents the peer to the reactor as newly connected and at the given step. The reactor
// starts three goroutines for each connection, so it does so at most once per repeat.
func (l *link) connect(step *conspb.NewRoundStep) {
	p := &remote{l: l}
	l.c.reactor.InitPeer(p)
	l.c.reactor.Receive(p2p.Envelope{Src: p, ChannelID: cmt.StateChannel, Message: step})
	l.mu.Lock()
	l.peer = p
	l.mu.Unlock()
	l.stale = l.reconnected
	if !l.reconnected {
		l.reconnected = true
		l.c.reactor.AddPeer(p)
	}
}

// receive handles the link header of a frame. It returns the message, or nil if there is none for
// this session.
func (l *link) receive(f frame) ([]byte, error) {
	var h linkHeader
	n, err := binary.Decode(f.body, binary.BigEndian, &h)
	if err != nil || h.From == 0 || (f.kind == frameComet) != (len(f.body) > n) {
		return nil, fmt.Errorf("%w: invalid link header", ErrFrame)
	}
	if l.adopt(h.From) {
		l.received = 0
		l.peerGaps = 0
		// Assuming that the peer has only just begun saves a round trip. Its actual step follows.
		l.connect(&conspb.NewRoundStep{Height: l.c.b.rounds.height, Step: uint32(cmttypes.RoundStepNewHeight), LastCommitRound: -1})
	}
	if h.To != l.c.session {
		return nil, nil
	}
	expected := l.received
	if f.kind == frameComet {
		expected++
	}
	if h.Sent != expected {
		l.mu.Lock()
		l.header.Gaps++
		l.mu.Unlock()
	}
	l.stale = l.stale || h.Gaps != l.peerGaps
	l.received = h.Sent
	l.peerGaps = h.Gaps
	if f.kind != frameComet {
		return nil, nil
	}
	return f.body[n:], nil
}

// adopt addresses further frames to a session of the peer, and reports whether that is a change.
func (l *link) adopt(session uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.header.To == session {
		return false
	}
	l.header.To = session
	l.header.Sent = 0
	l.peer = nil
	return true
}

// deliver passes a message to the reactor, and returns the reactor's objection to it.
func (l *link) deliver(m cmt.Message) error {
	encoded, err := cmt.MsgToProto(m)
	if err != nil {
		return err
	}
	p := l.current()
	p.violation = nil
	l.c.reactor.Receive(p2p.Envelope{Src: p, ChannelID: channelOf(m), Message: encoded})
	return p.violation
}

// channelOf returns the channel on which the reactor expects a message.
func channelOf(m cmt.Message) byte {
	switch m.(type) {
	case *cmt.ProposalMessage, *cmt.ProposalPOLMessage, *cmt.BlockPartMessage:
		return cmt.DataChannel
	case *cmt.VoteMessage:
		return cmt.VoteChannel
	case *cmt.VoteSetBitsMessage:
		return cmt.VoteSetBitsChannel
	}
	return cmt.StateChannel
}

func encodeMessage(m gogoproto.Message) ([]byte, error) {
	w, ok := m.(p2p.Wrapper)
	if !ok {
		return nil, fmt.Errorf("cannot send a %T", m)
	}
	return gogoproto.Marshal(w.Wrap())
}

// decodeMessage decodes a message of the reactor, and makes the checks that need no state.
func decodeMessage(b []byte) (_ cmt.Message, err error) {
	defer recoverAs(&err)
	if len(b) > maxMessageBytes {
		return nil, errors.New("the message is too long")
	}
	var wrapped conspb.Message
	if err := wrapped.Unmarshal(b); err != nil {
		return nil, err
	}
	m, err := wrapped.Unwrap()
	if err != nil {
		return nil, err
	}
	return cmt.MsgFromProto(m)
}

// remote is one connection to a peer, as the reactor sees it.
type remote struct {
	p2p.Peer  // nil; the reactor uses only the methods below
	l         *link
	values    sync.Map
	violation error // set by the reactor during link.deliver
}

func (p *remote) ID() p2p.ID                  { return p2p.ID(hex.EncodeToString(p.l.key[:p2p.IDByteLength])) }
func (p *remote) String() string              { return p.l.key.String() }
func (p *remote) IsRunning() bool             { return p.l.current() == p }
func (p *remote) Set(key string, v any)       { p.values.Store(key, v) }
func (p *remote) TrySend(e p2p.Envelope) bool { return p.Send(e) }

func (p *remote) Get(key string) any {
	v, _ := p.values.Load(key)
	return v
}

// Send always reports success, because the link repairs losses, and the reactor would retry
// without a pause.
func (p *remote) Send(e p2p.Envelope) bool {
	if part, ok := e.Message.(*conspb.BlockPart); ok && p.l.parts.WaitN(p.l.ctx, len(part.Part.Bytes)) != nil {
		return true
	}
	p.l.send(p, e.Message)
	if _, ok := e.Message.(*conspb.VoteSetMaj23); ok {
		p.l.delayClaims()
	}
	return true
}

// delayClaims makes the reactor's claims of a majority follow the ballot's repeatSchedule. The reactor
// repeats them at a fixed rate, in a goroutine that sends nothing else, and the peer answers each one.
func (l *link) delayClaims() {
	b := l.c.b
	skipped := time.Duration(b.repeats.interval() - 1)
	_ = ctxtime.Sleep(l.ctx, skipped*b.e.cfg.Heartbeat/ticksPerHeartbeat) // A closed link sends nothing.
}

// step returns the latest step that the peer has announced.
func (p *remote) step() *conspb.NewRoundStep {
	s := p.Get(types.PeerStateKey).(*cmt.PeerState).GetRoundState()
	return &conspb.NewRoundStep{Height: s.Height, Round: s.Round, Step: uint32(s.Step), LastCommitRound: s.LastCommitRound}
}
