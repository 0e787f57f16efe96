package consensus

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/hyperledger-labs/SmartBFT/smartbftprotos"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
)

// Limits on the data that one peer can make the filter hold.
const (
	maxHeldMessages = 64
	maxHeldBytes    = 3 * MaxBatchBytes
	rememberedViews = 8
	digestLength    = 64
	maxReason       = 256
)

// SmartBFT accepts messages for heightWindow blocks after the last committed one. A message for a
// later block is held for at most maxWindowWaitTicks. If no block is committed in that time, the
// message is delivered so that SmartBFT notices that it is behind.
const (
	heightWindow       = 2
	maxWindowWaitTicks = 3
)

// Size limits for each kind of message, in bytes. A NewView is limited only by the frame size.
const (
	maxSmallMessage = 4 << 10
	maxProposal     = MaxBatchBytes + MaxBatchCount*binary.MaxVarintLen32 + light.MaxHeaderBytes +
		light.MaxMetadataBytes + maxSmallMessage
	maxViewData = 2*maxProposal + 64<<10 // the last block with its votes, and the block in flight
)

type message = smartbftprotos.Message

// admitted is a message that may now be delivered to SmartBFT.
type admitted struct {
	from uint64
	m    *message
	size int
}

// messageFilter decides which messages from peers reach SmartBFT, and when. It is pure: it has no clock,
// lock or goroutine, and measures time in calls to Tick.
//
// SmartBFT discards messages that arrive early, and it abandons a new view if the NewView arrives
// twice or late. The filter therefore applies these rules:
//
//   - A ViewData or NewView is held until quorum-1 peers have requested that view.
//   - Messages of a view that is about to start are held until it has started.
//   - While SmartBFT synchronises, messages above the last committed block are held until it has
//     restarted its view. At other times, messages beyond heightWindow are held briefly. Otherwise
//     a lagging validator would stay behind the others, block after block.
//   - A NewView is admitted once per leader and view, in ascending order of views. Every ViewData
//     in it must be signed by a different validator, and it must not be so old that SmartBFT would
//     move backwards.
//
// Messages that an honest validator would never send are dropped.
type messageFilter struct {
	self           uint64
	members        *members
	validSignature func(*smartbftprotos.SignedViewData) bool // verifies the signer's signature
	tip            func() uint64                             // height of the last committed block
	maxHoldTicks   int                                       // longest time a message is held

	now      int
	view     uint64 // view that SmartBFT is running
	next     uint64 // view whose NewView was admitted but that has not started; 0 if none
	nextAt   int    // tick at which next was set
	pausing  bool   // whether SmartBFT is synchronising
	pauseEnd int    // tick at which the pause ends at the latest

	peers map[uint64]*filterPeer
	held  []heldMessage // in order of arrival
}

// filterPeer is the filter's state for one peer.
type filterPeer struct {
	requested []uint64 // views to which the peer most recently asked to change; at most rememberedViews
	viewData  uint64   // newest view for which its ViewData was admitted
	newView   uint64   // newest view for which its NewView was examined
	held      int
	bytes     int
}

type heldMessage struct {
	admitted
	view uint64 // for a ViewData or NewView, the view that quorum-1 peers must request first; otherwise 0
	at   int    // tick of arrival
}

func newFilter(
	self uint64, m *members, expire int, tip func() uint64, signed func(*smartbftprotos.SignedViewData) bool,
) *messageFilter {
	f := &messageFilter{
		self:           self,
		members:        m,
		tip:            tip,
		validSignature: signed,
		maxHoldTicks:   expire,
		peers:          map[uint64]*filterPeer{},
	}
	for _, node := range m.nodes {
		if node != self {
			f.peers[node] = new(filterPeer)
		}
	}
	return f
}

// Admit processes a message from a peer and returns the messages to deliver to SmartBFT now.
func (f *messageFilter) Admit(from uint64, m *message, size int) []admitted {
	p := f.peers[from]
	if p == nil || size > maxMessageSize(m) {
		return nil
	}
	switch c := m.GetContent().(type) {
	case *smartbftprotos.Message_ViewChange:
		if len(c.ViewChange.GetReason()) > maxReason || c.ViewChange.GetNextView() == 0 {
			return nil
		}
		p.recordRequest(c.ViewChange.GetNextView())
		return append([]admitted{{from: from, m: m, size: size}}, f.release()...)
	case *smartbftprotos.Message_ViewData:
		vd := viewDataOf(c.ViewData)
		if vd == nil || vd.NextView <= max(f.view, p.viewData) || f.members.leader(vd.NextView) != f.self ||
			c.ViewData.GetSigner() != from || !f.validSignature(c.ViewData) {
			return nil
		}
		f.hold(from, m, vd.NextView, size)
		return f.release()
	case *smartbftprotos.Message_NewView:
		view := newViewOf(c.NewView)
		if view <= max(f.view, p.newView) || f.members.leader(view) != from {
			return nil
		}
		f.hold(from, m, view, size)
		return f.release()
	}
	if !f.plausible(from, m) {
		return nil
	}
	if forNextView, beyondWindow := f.tooEarly(m); forNextView || beyondWindow {
		f.hold(from, m, 0, size)
		return nil
	}
	return []admitted{{from: from, m: m, size: size}}
}

// Pausing records that SmartBFT is synchronising. The pause ends when a view starts, or after the
// given number of ticks, because not every synchronisation ends by starting a view.
func (f *messageFilter) Pausing(ticks int) {
	f.pausing = true
	f.pauseEnd = f.now + ticks
}

// Committed records that another block is final, and returns the messages that this releases.
func (f *messageFilter) Committed() []admitted {
	if len(f.held) == 0 {
		return nil
	}
	return f.release()
}

// ViewStarted records that SmartBFT has started a view, and returns the messages that this
// releases.
func (f *messageFilter) ViewStarted(view uint64) []admitted {
	f.view = view
	f.pausing = false
	if f.next <= view {
		f.next = 0
	}
	return f.release()
}

// Tick advances time and returns the messages that have been held too long. SmartBFT cannot use
// them, but they may show it that it is behind.
func (f *messageFilter) Tick() []admitted {
	f.now++
	if f.now >= f.pauseEnd {
		f.pausing = false
	}
	if f.next > 0 && f.now-f.nextAt >= f.maxHoldTicks {
		f.next = 0
	}
	return f.release()
}

// maxMessageSize returns the largest size, in bytes, that an honest validator needs for this kind
// of message.
func maxMessageSize(m *message) int {
	switch m.GetContent().(type) {
	case *smartbftprotos.Message_NewView:
		return math.MaxInt // The transport limits the frame size.
	case *smartbftprotos.Message_ViewData:
		return maxViewData
	case *smartbftprotos.Message_PrePrepare:
		return maxProposal
	}
	return maxSmallMessage
}

// plausible reports whether an honest validator could have sent the message.
func (f *messageFilter) plausible(from uint64, m *message) bool {
	switch c := m.GetContent().(type) {
	case *smartbftprotos.Message_PrePrepare:
		// SmartBFT compares the two views only after VerifyProposal, which remembers the proposal for the view in its
		// metadata. A leader could otherwise choose the block of its successor, or make a follower forget its own.
		if metadataOf(c.PrePrepare.GetProposal().GetMetadata()).GetViewId() != c.PrePrepare.GetView() {
			return false
		}
		return from == f.members.leader(c.PrePrepare.GetView()) && c.PrePrepare.GetProposal() != nil &&
			len(c.PrePrepare.GetPrevCommitSignatures()) == 0
	case *smartbftprotos.Message_Prepare:
		return len(c.Prepare.GetDigest()) == digestLength
	case *smartbftprotos.Message_Commit:
		return len(c.Commit.GetDigest()) == digestLength && c.Commit.GetSignature().GetSigner() == from
	case *smartbftprotos.Message_HeartBeat, *smartbftprotos.Message_HeartBeatResponse,
		*smartbftprotos.Message_StateTransferRequest, *smartbftprotos.Message_StateTransferResponse:
		return true
	}
	return false
}

// tooEarly reports whether a message must be held. forNextView is true if it has to wait until
// SmartBFT starts or restarts a view. beyondWindow is true if its height is more than heightWindow
// above the last committed block.
func (f *messageFilter) tooEarly(m *message) (forNextView, beyondWindow bool) {
	view, height, ok := viewAndHeight(m)
	if !ok {
		return false, false
	}
	if f.next > 0 && view == f.next {
		return true, false
	}
	if m.GetHeartBeat() != nil || view < f.view {
		return false, false
	}
	return f.pausing && height > f.tip(), view == f.view && height > f.tip()+heightWindow
}

// obsolete reports whether a held message is for an earlier view or a committed block. It must then
// be dropped: SmartBFT treats a message of an earlier view as a fault of the current leader, even
// if that validator sent it before it became the leader.
func (f *messageFilter) obsolete(m *message) bool {
	view, height, ok := viewAndHeight(m)
	return ok && m.GetHeartBeat() == nil && (view < f.view || height <= f.tip())
}

func viewAndHeight(m *message) (view, height uint64, ok bool) {
	switch c := m.GetContent().(type) {
	case *smartbftprotos.Message_PrePrepare:
		return c.PrePrepare.GetView(), c.PrePrepare.GetSeq(), true
	case *smartbftprotos.Message_Prepare:
		return c.Prepare.GetView(), c.Prepare.GetSeq(), true
	case *smartbftprotos.Message_Commit:
		return c.Commit.GetView(), c.Commit.GetSeq(), true
	case *smartbftprotos.Message_HeartBeat:
		return c.HeartBeat.GetView(), c.HeartBeat.GetSeq(), true
	}
	return 0, 0, false
}

// hold stores a message for later. It keeps only the newest ViewData and the newest NewView of each
// peer, and drops other messages beyond the peer's limits.
func (f *messageFilter) hold(from uint64, m *message, view uint64, size int) {
	p := f.peers[from]
	if view > 0 {
		same := func(h heldMessage) bool {
			return h.from == from && h.view > 0 && (h.m.GetNewView() != nil) == (m.GetNewView() != nil)
		}
		if slices.ContainsFunc(f.held, func(h heldMessage) bool { return same(h) && h.view >= view }) {
			return
		}
		f.drop(same)
	} else if p.held >= maxHeldMessages || p.bytes+size > maxHeldBytes {
		return
	} else {
		p.held++
		p.bytes += size
	}
	f.held = append(f.held, heldMessage{admitted: admitted{from: from, m: m, size: size}, view: view, at: f.now})
}

// drop removes the held messages that match.
func (f *messageFilter) drop(which func(heldMessage) bool) {
	f.held = slices.DeleteFunc(f.held, func(h heldMessage) bool {
		if !which(h) {
			return false
		}
		if h.view == 0 {
			f.peers[h.from].held--
			f.peers[h.from].bytes -= h.size
		}
		return true
	})
}

// release returns the held messages that may now be delivered, in order of arrival.
func (f *messageFilter) release() []admitted {
	var out []admitted
	kept := f.held[:0]
	for _, h := range f.held {
		if f.mustWait(h) {
			kept = append(kept, h)
			continue
		}
		if h.view == 0 {
			f.peers[h.from].held--
			f.peers[h.from].bytes -= h.size
			if !f.obsolete(h.m) {
				out = append(out, h.admitted)
			}
		} else if h.view > f.view && f.admitViewMessage(h) {
			out = append(out, h.admitted)
		}
	}
	clear(f.held[len(kept):])
	f.held = kept
	return out
}

// mustWait reports whether a held message must stay held.
func (f *messageFilter) mustWait(h heldMessage) bool {
	age := f.now - h.at
	if age >= f.maxHoldTicks {
		return false
	}
	if h.view > 0 {
		return h.view > f.view && f.requestCount(h.view) < f.members.quorum-1
	}
	forNextView, beyondWindow := f.tooEarly(h.m)
	return forNextView || beyondWindow && age < maxWindowWaitTicks
}

// admitViewMessage reports whether a ViewData or NewView that has finished waiting is admitted, and
// records its view.
func (f *messageFilter) admitViewMessage(h heldMessage) bool {
	p := f.peers[h.from]
	if h.m.GetNewView() == nil {
		if h.view <= p.viewData {
			return false
		}
		p.viewData = h.view
		return true
	}
	if h.view <= p.newView {
		return false
	}
	p.newView = h.view // An honest leader sends exactly one valid NewView, so a second one is not examined.
	if !f.validNewView(h.m.GetNewView(), h.view) {
		return false
	}
	f.next = h.view
	f.nextAt = f.now
	return true
}

// requestCount returns the number of peers that have requested a view.
func (f *messageFilter) requestCount(view uint64) int {
	n := 0
	for _, p := range f.peers {
		if slices.Contains(p.requested, view) {
			n++
		}
	}
	return n
}

func (p *filterPeer) recordRequest(view uint64) {
	if slices.Contains(p.requested, view) {
		return
	}
	if len(p.requested) == rememberedViews {
		p.requested = slices.Delete(p.requested, 0, 1)
	}
	p.requested = append(p.requested, view)
}

// validNewView performs the checks of a NewView that SmartBFT omits. SmartBFT counts old ViewData
// without verifying the signatures, processes duplicates, and panics if the block in flight is
// below the local height.
func (f *messageFilter) validNewView(nv *smartbftprotos.NewView, view uint64) bool {
	statements := nv.GetSignedViewData()
	if len(statements) < f.members.quorum || len(statements) > len(f.members.nodes) {
		return false
	}
	var newest uint64
	seen := map[uint64]bool{}
	for _, s := range statements {
		vd := viewDataOf(s)
		if vd == nil || vd.NextView != view || seen[s.GetSigner()] || f.members.keys[s.GetSigner()] == (Key{}) ||
			!f.validSignature(s) {
			return false
		}
		seen[s.GetSigner()] = true
		newest = max(newest, metadataOf(vd.GetLastDecision().GetMetadata()).GetLatestSequence())
	}
	return newest+1 >= f.tip()
}

// viewDataOf decodes a validator's ViewData. It returns nil for malformed data that SmartBFT could
// not handle.
func viewDataOf(s *smartbftprotos.SignedViewData) *smartbftprotos.ViewData {
	vd := new(smartbftprotos.ViewData)
	if proto.Unmarshal(s.GetRawViewData(), vd) != nil || vd.NextView == 0 || vd.LastDecision == nil ||
		metadataOf(vd.LastDecision.Metadata) == nil {
		return nil
	}
	if f := vd.InFlightProposal; f != nil && (len(f.Metadata) == 0 || metadataOf(f.Metadata) == nil) {
		return nil
	}
	return vd
}

// newViewOf returns the view that a NewView starts, or 0 if it is malformed.
func newViewOf(nv *smartbftprotos.NewView) uint64 {
	if len(nv.GetSignedViewData()) == 0 {
		return 0
	}
	return viewDataOf(nv.SignedViewData[0]).GetNextView()
}

func metadataOf(b []byte) *smartbftprotos.ViewMetadata {
	md := new(smartbftprotos.ViewMetadata)
	if proto.Unmarshal(b, md) != nil {
		return nil
	}
	return md
}
