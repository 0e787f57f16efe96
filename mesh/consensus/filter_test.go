package consensus

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hyperledger-labs/SmartBFT/smartbftprotos"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
)

func viewChange(view uint64) *message {
	return &message{Content: &smartbftprotos.Message_ViewChange{ViewChange: &smartbftprotos.ViewChange{NextView: view}}}
}

// signedViewData returns the signer's ViewData for a view, stating that it decided seq in an
// earlier view. In these tests, the signature is the signer's node ID.
func signedViewData(signer, view, seq uint64) *smartbftprotos.SignedViewData {
	last := &smartbftprotos.Proposal{}
	if seq > 0 {
		last.Metadata = marshal(&smartbftprotos.ViewMetadata{ViewId: view - 1, LatestSequence: seq})
	}
	return &smartbftprotos.SignedViewData{
		RawViewData: marshal(&smartbftprotos.ViewData{NextView: view, LastDecision: last}), Signer: signer, Signature: fmt.Append(nil, signer),
	}
}

func withBadSignature(s *smartbftprotos.SignedViewData) *smartbftprotos.SignedViewData {
	s.Signature = []byte("false")
	return s
}

func viewData(s *smartbftprotos.SignedViewData) *message {
	return &message{Content: &smartbftprotos.Message_ViewData{ViewData: s}}
}

func newView(statements ...*smartbftprotos.SignedViewData) *message {
	return &message{Content: &smartbftprotos.Message_NewView{NewView: &smartbftprotos.NewView{SignedViewData: statements}}}
}

func prePrepare(view, seq uint64) *message {
	return &message{Content: &smartbftprotos.Message_PrePrepare{PrePrepare: &smartbftprotos.PrePrepare{
		View: view, Seq: seq, Proposal: &smartbftprotos.Proposal{Metadata: marshal(&smartbftprotos.ViewMetadata{ViewId: view})},
	}}}
}

var someDigest = strings.Repeat("d", digestLength)

func prepare(view, seq uint64) *message {
	return &message{Content: &smartbftprotos.Message_Prepare{Prepare: &smartbftprotos.Prepare{View: view, Seq: seq, Digest: someDigest}}}
}

func commitOf(signer, view, seq uint64) *message {
	return &message{Content: &smartbftprotos.Message_Commit{Commit: &smartbftprotos.Commit{
		View: view, Seq: seq, Digest: someDigest, Signature: &smartbftprotos.Signature{Signer: signer},
	}}}
}

// filterOfFour returns the filter of nodes[self] in a set of four, the sorted node IDs, and a pointer
// to the chain height. The leader of view v is nodes[v%4].
func filterOfFour(self int) (*messageFilter, []uint64, *uint64) {
	m, err := newMembers(testSet(1, 0, 1, 2, 3))
	if err != nil {
		panic(err)
	}
	tip := new(uint64)
	g := newFilter(m.nodes[self], m, 10, func() uint64 { return *tip }, func(s *smartbftprotos.SignedViewData) bool {
		return string(s.Signature) == fmt.Sprint(s.Signer)
	})
	return g, m.nodes, tip
}

// filterTester feeds messages to a filter and compares the admitted messages by name.
type filterTester struct {
	t     *testing.T
	g     *messageFilter
	nodes []uint64
	names map[*message]string
}

func (s *filterTester) name(name string, m *message) *message {
	s.names[m] = name
	return m
}

func (s *filterTester) expect(out []admitted, want ...string) {
	s.t.Helper()
	var got []string
	for _, a := range out {
		got = append(got, s.names[a.m])
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("admitted %q, want %q", got, want)
	}
}

func (s *filterTester) from(i int, m *message, want ...string) {
	s.t.Helper()
	s.expect(s.g.Admit(s.nodes[i], m, 100), want...)
}

func newFilterTester(t *testing.T, self int) (*filterTester, *uint64) {
	g, nodes, tip := filterOfFour(self)
	return &filterTester{t, g, nodes, map[*message]string{}}, tip
}

// TestNewViewWaits checks that a NewView is held until the requests for its view arrive, and that
// the view's messages are held until it has started.
func TestNewViewWaits(t *testing.T) {
	s, tip := newFilterTester(t, 3)
	*tip = 7
	n := s.nodes
	nv := s.name("new view", newView(signedViewData(n[1], 1, 7), signedViewData(n[2], 1, 7), signedViewData(n[3], 1, 6)))
	s.from(1, nv)
	s.from(1, s.name("ask 1", viewChange(1)), "ask 1")
	s.from(2, s.name("ask 2", viewChange(1)), "ask 2", "new view")

	s.from(1, s.name("proposal", prePrepare(1, 8)))
	s.from(2, s.name("prepare", prepare(1, 8)))
	s.from(2, s.name("old commit", commitOf(n[2], 0, 7)), "old commit") // This completes the block in flight.
	s.from(1, s.name("commit", commitOf(n[1], 1, 8)))
	s.expect(s.g.ViewStarted(1), "proposal", "prepare", "commit")
	s.from(2, s.name("later", prepare(1, 9)), "later")
	s.from(1, nv) // a replay
	s.from(1, newView(signedViewData(n[1], 1, 8), signedViewData(n[2], 1, 8), signedViewData(n[3], 1, 8)))
}

// TestViewDataWaits checks that the next leader receives ViewData only once enough peers have
// requested its view.
func TestViewDataWaits(t *testing.T) {
	s, _ := newFilterTester(t, 1)
	n := s.nodes
	s.from(2, s.name("data 2", viewData(signedViewData(n[2], 1, 0))))
	s.from(3, s.name("data 3", viewData(signedViewData(n[3], 1, 0))))
	s.from(3, viewData(signedViewData(n[3], 1, 0))) // a duplicate
	s.from(2, s.name("ask 2", viewChange(1)), "ask 2")
	s.from(2, s.name("ask 2 again", viewChange(1)), "ask 2 again")
	s.from(3, s.name("ask 3", viewChange(1)), "ask 3", "data 2", "data 3")
	s.from(3, viewData(signedViewData(n[3], 1, 0)))
}

// TestHeldMessagesExpire checks that no message is held forever.
func TestHeldMessagesExpire(t *testing.T) {
	s, _ := newFilterTester(t, 3)
	n := s.nodes
	s.from(1, s.name("new view", newView(signedViewData(n[1], 1, 0), signedViewData(n[2], 1, 0), signedViewData(n[3], 1, 0))))
	for range 9 {
		s.expect(s.g.Tick())
	}
	s.expect(s.g.Tick(), "new view")
	s.from(2, s.name("prepare", prepare(1, 1)))
	for range 9 {
		s.expect(s.g.Tick())
	}
	s.expect(s.g.Tick(), "prepare")
}

// TestForgedNewView checks that the filter drops a NewView that would make the library panic, move
// backwards or trust forged data.
func TestForgedNewView(t *testing.T) {
	_, n, _ := filterOfFour(3)
	inFlight := func(s *smartbftprotos.SignedViewData, p *smartbftprotos.Proposal) *smartbftprotos.SignedViewData {
		vd := new(smartbftprotos.ViewData)
		mustUnmarshal(s.RawViewData, vd)
		vd.InFlightProposal, vd.InFlightPrepared = p, true
		s.RawViewData = marshal(vd)
		return s
	}
	good := func(i int) *smartbftprotos.SignedViewData { return signedViewData(n[i], 1, 7) }
	for name, m := range map[string]*message{
		"nothing":                 newView(),
		"too few":                 newView(good(1), good(2)),
		"duplicate signer":        newView(good(1), good(2), good(2)),
		"quorum plus a duplicate": newView(good(1), good(2), good(3), good(3)),
		"too many":                newView(good(0), good(1), good(2), good(3), good(3)),
		"bad signature":           newView(good(1), good(2), withBadSignature(good(3))),
		"unknown signer":          newView(good(1), good(2), signedViewData(12345, 1, 7)),
		"another view":            newView(good(1), good(2), signedViewData(n[3], 5, 7)),
		"outdated":                newView(signedViewData(n[1], 1, 5), signedViewData(n[2], 1, 5), signedViewData(n[3], 1, 5)),
		"malformed view data": newView(good(1), good(2), &smartbftprotos.SignedViewData{
			RawViewData: []byte{0xff}, Signer: n[3], Signature: fmt.Append(nil, n[3]),
		}),
		"no last decision": newView(good(1), good(2), &smartbftprotos.SignedViewData{
			RawViewData: marshal(&smartbftprotos.ViewData{NextView: 1}), Signer: n[3], Signature: fmt.Append(nil, n[3]),
		}),
		"in flight without metadata": newView(good(1), good(2), inFlight(good(3), &smartbftprotos.Proposal{Header: []byte("h")})),
		"in flight with bad metadata": newView(good(1), good(2), inFlight(good(3), &smartbftprotos.Proposal{
			Metadata: []byte{0xff},
		})),
	} {
		t.Run(name, func(t *testing.T) {
			s, tip := newFilterTester(t, 3)
			*tip = 7
			s.from(0, s.name("ask 0", viewChange(1)), "ask 0")
			s.from(2, s.name("ask 2", viewChange(1)), "ask 2")
			s.from(1, m)
			// A second NewView for the same view is not examined. Otherwise a faulty leader could
			// cause unlimited signature checks.
			if late := s.name("late", newView(good(1), good(2), good(3))); name == "nothing" {
				s.from(1, late, "late")
			} else {
				s.from(1, late)
			}
			// A valid NewView for the next view is admitted.
			s.from(0, s.name("ask 0 again", viewChange(2)), "ask 0 again")
			s.from(1, s.name("ask 1", viewChange(2)), "ask 1")
			s.from(2, s.name("true", newView(signedViewData(n[1], 2, 7), signedViewData(n[2], 2, 7), signedViewData(n[3], 2, 7))), "true")
		})
	}
	t.Run("not from the leader", func(t *testing.T) {
		s, _ := newFilterTester(t, 3)
		s.from(0, viewChange(1), "")
		s.from(2, viewChange(1), "")
		s.from(2, newView(good(1), good(2), good(3)))
	})
}

// TestForgedMessages checks that the filter drops messages that an honest validator never sends.
func TestForgedMessages(t *testing.T) {
	s, _ := newFilterTester(t, 1)
	n := s.nodes
	long := viewChange(1)
	long.GetViewChange().Reason = strings.Repeat("x", 1000)
	proof := prePrepare(0, 1)
	proof.GetPrePrepare().PrevCommitSignatures = []*smartbftprotos.Signature{{}}
	empty := prePrepare(0, 1)
	empty.GetPrePrepare().Proposal = nil
	short := prepare(0, 1)
	short.GetPrepare().Digest = "d"
	unsigned := commitOf(n[2], 0, 1)
	unsigned.GetCommit().Signature = nil
	for name, m := range map[string]*message{
		"reason": long, "view 0": viewChange(0), "proposal from a follower": prePrepare(0, 1), "digest": short,
		"unsigned": unsigned, "signed by another": commitOf(n[3], 0, 1), "nothing": {},
		"view data of another": viewData(signedViewData(n[3], 1, 0)), "forged view data": viewData(withBadSignature(signedViewData(n[2], 1, 0))),
		"view data for another leader": viewData(signedViewData(n[2], 2, 0)),
	} {
		if out := s.g.Admit(n[2], m, 1); len(out) > 0 {
			t.Errorf("%s was admitted", name)
		}
	}
	for name, m := range map[string]*message{"previous commits": proof, "no proposal": empty} {
		if out := s.g.Admit(n[0], m, 1); len(out) > 0 {
			t.Errorf("%s was admitted", name)
		}
	}
	if out := s.g.Admit(4711, prepare(0, 1), 1); len(out) > 0 {
		t.Error("a message from a non-validator was admitted")
	}
	if out := s.g.Admit(n[1], prepare(0, 1), 1); len(out) > 0 {
		t.Error("a message with this node's own ID was admitted")
	}
}

// TestMessagesBeyondWindowWait checks that a message beyond heightWindow is held until the earlier
// blocks are committed. If none is committed for a while, it is delivered so that the library
// notices that it is behind.
func TestMessagesBeyondWindowWait(t *testing.T) {
	s, tip := newFilterTester(t, 3)
	*tip = 10
	for h := uint64(11); h <= 14; h++ {
		m := s.name(fmt.Sprint("proposal ", h), prePrepare(0, h))
		if h <= 12 {
			s.from(0, m, fmt.Sprint("proposal ", h))
		} else {
			s.from(0, m)
		}
	}
	s.from(1, s.name("commit 14", commitOf(s.nodes[1], 0, 14)))
	s.expect(s.g.Committed())
	*tip = 11
	s.expect(s.g.Committed(), "proposal 13")
	s.expect(s.g.Tick())
	*tip = 12
	s.expect(s.g.Committed(), "proposal 14", "commit 14")
	s.from(1, s.name("commit 20", commitOf(s.nodes[1], 0, 20)))
	s.expect(s.g.Tick())
	s.expect(s.g.Tick())
	s.expect(s.g.Tick(), "commit 20")
	s.from(1, s.name("commit 15", commitOf(s.nodes[1], 0, 15)))
	*tip = 15
	s.expect(s.g.Committed()) // The message is obsolete by now.
}

// TestPausing checks that, while the library synchronises, messages above the last block are held
// until the view restarts or the pause times out. Messages of an earlier view are then dropped.
func TestPausing(t *testing.T) {
	s, tip := newFilterTester(t, 3)
	*tip = 10
	s.g.Pausing(1 << 20)
	s.from(0, s.name("heartbeat", heartbeat(0, 12)), "heartbeat")
	s.from(0, prePrepare(0, 11))
	s.from(2, s.name("prepare 13", prepare(0, 13)))
	s.from(1, s.name("of the next view", prepare(1, 13)))
	*tip = 12
	s.expect(s.g.Committed())
	s.g.Pausing(5)
	s.expect(s.g.ViewStarted(0), "prepare 13", "of the next view")
	s.from(2, s.name("prepare 14", prepare(0, 14)), "prepare 14")

	s.g.Pausing(2)
	s.from(2, s.name("prepare 14 again", prepare(0, 14)))
	s.expect(s.g.Tick())
	s.expect(s.g.Tick(), "prepare 14 again")

	s.g.Pausing(2)
	s.from(1, prepare(0, 13))
	s.expect(s.g.ViewStarted(1))
}

func heartbeat(view, seq uint64) *message {
	return &message{Content: &smartbftprotos.Message_HeartBeat{HeartBeat: &smartbftprotos.HeartBeat{View: view, Seq: seq}}}
}

// TestFilterIsBounded floods a filter that is holding messages, and checks its memory limits.
func TestFilterIsBounded(t *testing.T) {
	s, _ := newFilterTester(t, 3)
	s.g.Pausing(1)
	for i := range uint64(10000) {
		s.g.Admit(s.nodes[2], prepare(0, 11+i), 1000)
		s.g.Admit(s.nodes[2], viewChange(i+1), 100)
		s.g.Admit(s.nodes[i%3], newView(signedViewData(s.nodes[1], i, 0)), 1000)
	}
	p := s.g.peers[s.nodes[2]]
	if p.held > maxHeldMessages || p.bytes > maxHeldBytes || len(p.requested) > rememberedViews || len(s.g.held) > maxHeldMessages+2*4 {
		t.Fatalf("holding %d messages of %d bytes and %d views for the peer, and %d messages in total", p.held, p.bytes, len(p.requested), len(s.g.held))
	}
}

// TestMessagesAreBounded checks that a message that is too large for its kind is dropped, and that
// the bytes queued for a slow library are bounded.
func TestMessagesAreBounded(t *testing.T) {
	g, n, _ := filterOfFour(3)
	for name, c := range map[string]struct {
		m     *message
		limit int
	}{
		"prepare":     {prepare(0, 1), maxSmallMessage},
		"commit":      {commitOf(n[0], 0, 1), maxSmallMessage},
		"view change": {viewChange(1), maxSmallMessage},
		"proposal":    {prePrepare(0, 1), maxProposal},
	} {
		if out := g.Admit(n[0], c.m, c.limit+1); len(out) > 0 {
			t.Errorf("%s of %d bytes was admitted", name, c.limit+1)
		}
		if out := g.Admit(n[0], c.m, c.limit); len(out) != 1 {
			t.Errorf("%s of %d bytes was not admitted", name, c.limit)
		}
	}
	if g.Admit(n[0], viewData(signedViewData(n[0], 3, 0)), maxViewData+1); len(g.held) > 0 {
		t.Error("an oversized ViewData is being held")
	}
	largest := &smartbftprotos.Proposal{
		Payload: make([]byte, MaxBatchBytes+MaxBatchCount*3), Header: make([]byte, light.MaxHeaderBytes), Metadata: make([]byte, light.MaxMetadataBytes),
	}
	m := prePrepare(0, 1)
	m.GetPrePrepare().Proposal = largest
	if proto.Size(m)+1 > maxProposal {
		t.Errorf("the largest proposal has %d bytes, which exceeds maxProposal", proto.Size(m)+1)
	}

	release, busy := make(chan struct{}), make(chan struct{}, 100)
	in := newIngress(g, func(uint64, *message) { busy <- struct{}{}; <-release })
	in.receive(n[0], prePrepare(0, 1), maxProposal)
	<-busy // The library is now blocked.
	took := make(chan int)
	go func() {
		for i := range 10 {
			in.receive(n[0], prePrepare(0, 1), maxProposal)
			took <- i
		}
		close(took)
	}()
	for range 3 {
		<-took
	}
	in.mu.Lock()
	if b := in.inboxes[n[0]]; b.bytes != 3*maxProposal || !b.full() {
		t.Errorf("%d bytes are queued, want a full inbox of three proposals", b.bytes)
	}
	in.mu.Unlock()
	select {
	case i := <-took:
		t.Errorf("proposal %d was accepted into a full inbox", i)
	default:
	}
	in.receive(n[1], prepare(0, 1), 100) // Another peer's messages are not blocked.
	<-busy
	close(release)
	for range took {
	}
	in.close()
	in.wait()
}

// TestFilterProperties runs random schedules of honest and forged messages. A NewView must be
// admitted at most once per view, in ascending order, and only with valid signatures from a quorum.
// One peer's messages about one block and view must keep their order. In the end, no message may
// still be held.
func TestFilterProperties(t *testing.T) { rapid.Check(t, checkFilterProperties) }

func FuzzFilter(f *testing.F) { f.Fuzz(rapid.MakeFuzz(checkFilterProperties)) }

func checkFilterProperties(t *rapid.T) {
	g, n, tip := filterOfFour(rapid.IntRange(0, 3).Draw(t, "self"))
	type stamp struct{ from, view, height uint64 }
	order := map[stamp][]*message{}
	newest := uint64(0)
	admit := func(out []admitted) {
		for _, a := range out {
			if nv := a.m.GetNewView(); nv != nil {
				view := newViewOf(nv)
				if view <= g.view || g.members.leader(view) != a.from {
					t.Fatalf("a NewView for view %d was admitted during view %d", view, g.view)
				}
				seen := map[uint64]bool{}
				for _, s := range nv.SignedViewData {
					if string(s.Signature) != fmt.Sprint(s.Signer) || seen[s.Signer] || !slices.Contains(n, s.Signer) {
						t.Fatal("a NewView with an invalid signature or signer was admitted")
					}
					seen[s.Signer] = true
				}
				if len(seen) < 3 {
					t.Fatal("a NewView without a quorum was admitted")
				}
				newest = max(newest, view)
			}
			if a.m.GetPrepare() != nil {
				at := stamp{a.from, a.m.GetPrepare().View, a.m.GetPrepare().Seq}
				sent := order[at]
				i := slices.Index(sent, a.m)
				if i < 0 {
					t.Fatal("a message was admitted twice or out of order")
				}
				order[at] = sent[i+1:]
			}
		}
	}
	draw := func(label string) uint64 { return rapid.Uint64Range(0, 6).Draw(t, label) }
	node := func(label string) uint64 { return n[rapid.IntRange(0, 3).Draw(t, label)] }
	stated := func() *smartbftprotos.SignedViewData {
		s := signedViewData(node("signer"), draw("stated")+1, draw("decided"))
		if rapid.IntRange(0, 9).Draw(t, "forged") == 0 {
			return withBadSignature(s)
		}
		return s
	}
	var sent []*message
	for range rapid.IntRange(1, 60).Draw(t, "steps") {
		from := node("from")
		var m *message
		switch rapid.IntRange(0, 9).Draw(t, "kind") {
		case 0, 1:
			m = viewChange(draw("asked"))
		case 2:
			m = viewData(stated())
		case 3, 4: // usually valid
			view, seq := draw("new")+1, draw("decided")
			from = g.members.leader(view)
			m = newView(signedViewData(n[0], view, seq), signedViewData(n[1], view, seq), signedViewData(n[2], view, seq))
		case 5:
			m = newView(stated(), stated(), stated())
		case 6:
			m = prepare(draw("view"), draw("seq"))
			if from != g.self {
				at := stamp{from, m.GetPrepare().View, m.GetPrepare().Seq}
				order[at] = append(order[at], m)
			}
		case 7:
			admit(g.ViewStarted(g.view + draw("begun")))
			continue
		case 8:
			switch rapid.IntRange(0, 2).Draw(t, "time") {
			case 0:
				admit(g.Tick())
			case 1:
				*tip += draw("blocks")
				admit(g.Committed())
			case 2:
				g.Pausing(int(draw("pause")))
			}
			continue
		case 9:
			if len(sent) == 0 {
				continue
			}
			m = proto.Clone(rapid.SampledFrom(sent).Draw(t, "replayed")).(*message)
			if m.GetPrepare() != nil {
				continue
			}
		}
		sent = append(sent, m)
		admit(g.Admit(from, m, proto.Size(m)))
	}
	for range g.maxHoldTicks {
		admit(g.Tick())
	}
	if len(g.held) > 0 {
		t.Fatalf("%d messages are still held after the timeout", len(g.held))
	}
	for node, p := range g.peers {
		if p.held != 0 || p.bytes != 0 {
			t.Fatalf("%d messages of %d bytes from node %d are counted but not held", p.held, p.bytes, node)
		}
	}
}

// FuzzFilterBytes checks that arbitrary messages do not make the filter panic.
func FuzzFilterBytes(f *testing.F) {
	_, n, _ := filterOfFour(3)
	f.Add(marshal(newView(signedViewData(n[1], 1, 7), signedViewData(n[2], 1, 7), signedViewData(n[3], 1, 7))), uint8(1))
	f.Add(marshal(viewData(signedViewData(n[1], 3, 7))), uint8(1))
	f.Add(marshal(commitOf(n[2], 0, 1)), uint8(2))
	f.Fuzz(func(t *testing.T, b []byte, from uint8) {
		g, n, _ := filterOfFour(3)
		m := new(message)
		if proto.Unmarshal(b, m) != nil {
			return
		}
		voteOfCommit(m.GetCommit())
		g.Admit(n[from%4], m, len(b))
		g.Admit(n[0], viewChange(1), 1)
		g.Admit(n[2], viewChange(1), 1)
		g.ViewStarted(1)
		for range g.maxHoldTicks {
			g.Tick()
		}
	})
}

// TestProposalCannotNameAnotherView checks that a leader can supply a block only for its own view.
func TestProposalCannotNameAnotherView(t *testing.T) {
	s, _ := newFilterTester(t, 2)
	m := s.name("proposal", prePrepare(1, 1))
	s.from(1, m, "proposal")
	for _, view := range []uint64{0, 2} {
		m.GetPrePrepare().Proposal.Metadata = marshal(&smartbftprotos.ViewMetadata{ViewId: view, LatestSequence: 1})
		s.from(1, m)
	}
}
