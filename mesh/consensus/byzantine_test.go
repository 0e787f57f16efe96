package consensus

import (
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	bft "github.com/hyperledger-labs/SmartBFT/pkg/types"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// alterMessagesFrom replaces each consensus message of one sender with the messages that f returns.
func (net *testNet) alterMessagesFrom(sender Key, f func(to Key, m *message) []*message) {
	net.x.Alter(func(from, to Key, frame []byte) [][]byte {
		if from != sender || frame[0] != frameConsensus {
			return [][]byte{frame}
		}
		m, _, err := decodeFrame(frame, MaxTxBytes)
		if err != nil {
			panic(err)
		}
		var out [][]byte
		for _, altered := range f(to, m) {
			out = append(out, append([]byte{frameConsensus}, marshal(altered)...))
		}
		return out
	})
}

func unchanged(m *message) []*message { return []*message{m} }

// TestEquivocatingLeader has the leader propose a different block to each validator. None of these
// blocks may be committed, the leader must be replaced, and no transaction may be lost.
func TestEquivocatingLeader(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	net := newNetwork(t, 4, nil)
	nodes := net.startAll()
	net.submit(nodes, toyTx(0))
	net.awaitTxs(nodes, toyTxs(0, 1))
	faulty := net.leader()
	rest := without(nodes, faulty)
	before := int(rest[0].ledger.Height())
	net.alterMessagesFrom(faulty.key, func(to Key, m *message) []*message {
		if pp := m.GetPrePrepare(); pp != nil {
			h := new(ledgerv1.Header)
			mustUnmarshal(pp.Proposal.Header, h)
			h.TimeUs += int64(to[0]) + int64(to[1])<<8 // a different block for each recipient
			pp.Proposal.Header = encodeHeader(h)
		}
		return unchanged(m)
	})
	txs := toyTxs(10, 500)
	net.submit(nodes, txs...)
	net.awaitTxs(rest, txs)
	rest[0].ledger.mu.Lock()
	// The faulty validator may have become the leader again, but must not have committed a block.
	for _, h := range rest[0].ledger.headers[before:] {
		if Key(h.Proposer) == faulty.key {
			t.Errorf("block %d was proposed by the faulty leader", h.Height)
		}
	}
	rest[0].ledger.mu.Unlock()
	net.checkAgreement(rest)
}

// TestBadStateRoot checks that a leader that proposes a wrong state root is replaced immediately.
func TestBadStateRoot(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, nil)
	nodes := net.startAll()
	net.submit(nodes, toyTx(0))
	net.awaitTxs(nodes, toyTxs(0, 1))
	faulty := net.leader()
	faulty.ledger.mu.Lock()
	faulty.ledger.corruptHeader = func(h *ledgerv1.Header) { h.State = make([]byte, 32) }
	faulty.ledger.mu.Unlock()
	txs := toyTxs(10, 500)
	net.submit(nodes, txs...)
	rest := without(nodes, faulty)
	net.awaitTxs(rest, txs)
	net.checkAgreement(rest)
}

// TestCensoringLeader has the leader omit one transaction and ignore it when it is forwarded. The
// leader must be replaced although it keeps producing blocks.
func TestCensoringLeader(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	net := newNetwork(t, 4, nil)
	nodes := net.startAll()
	net.submit(nodes, toyTx(0))
	net.awaitTxs(nodes, toyTxs(0, 1))
	faulty := net.leader()
	rest := without(nodes, faulty)
	unwanted := toyTx(666)
	var dropped atomic.Int64
	net.x.Alter(func(_, to Key, frame []byte) [][]byte {
		if to == faulty.key && frame[0] == frameTransaction {
			dropped.Add(1)
			return nil
		}
		return [][]byte{frame}
	})
	net.submit(rest, unwanted)
	for i, done := 1000, false; !done; i++ { // Keep the chain busy in the meantime.
		tx := toyTxs(i, 1)
		net.submit(nodes, tx...)
		net.awaitTxs(rest, tx)
		rest[0].ledger.mu.Lock()
		done = rest[0].ledger.count[string(unwanted)] > 0
		rest[0].ledger.mu.Unlock()
	}
	net.awaitTxs(nodes, [][]byte{unwanted})
	if dropped.Load() == 0 {
		t.Error("no follower forwarded the transaction to the leader")
	}
	net.checkAgreement(nodes)
}

// TestLostForwarding gives a transaction to one follower, and drops its forwarded copies until that
// follower has requested a new leader, which no other validator does.
func TestLostForwarding(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, nil)
	nodes := net.startAll()
	net.submit(nodes, toyTx(0))
	net.awaitTxs(nodes, toyTxs(0, 1))
	var complained atomic.Bool
	net.x.Alter(func(_, _ Key, frame []byte) [][]byte {
		if m, _, err := decodeFrame(frame, MaxTxBytes); err == nil && m.GetViewChange() != nil {
			complained.Store(true)
		}
		if frame[0] == frameTransaction && !complained.Load() {
			return nil
		}
		return [][]byte{frame}
	})
	txs := toyTxs(1, 1)
	net.submit(without(nodes, net.leader())[:1], txs...)
	net.awaitTxs(nodes, txs)
	net.checkAgreement(nodes)
}

// TestNewLeaderProposesItsBacklog checks that a new leader proposes the transactions that it
// accepted while there was no leader, without any being forwarded to it.
func TestNewLeaderProposesItsBacklog(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, func(c *Config) { c.BatchCount = 100 })
	nodes := net.startAll()
	net.submit(nodes, toyTx(0))
	net.awaitTxs(nodes, toyTxs(0, 1))
	first := net.leader()
	rest := without(nodes, first)
	net.x.Alter(func(_, _ Key, frame []byte) [][]byte { // Drop all forwarded transactions.
		if frame[0] == frameTransaction {
			return nil
		}
		return [][]byte{frame}
	})
	net.stop(first)
	txs := toyTxs(100, 300)
	net.submit(rest, txs...)
	net.awaitTxs(rest, txs)
	net.checkAgreement(rest)
}

// TestNoisyValidator has one validator flood the others with replayed and corrupted frames in
// random order. The others must keep committing, even across a leader change.
func TestNoisyValidator(t *testing.T) {
	soaktest.Only(t)
	net := newNetwork(t, 4, func(c *Config) { c.BatchCount = 100 })
	nodes := net.startAll()
	net.submit(nodes, toyTx(0))
	net.awaitTxs(nodes, toyTxs(0, 1))
	leader := net.leader()
	faulty := without(nodes, leader)[0]
	honest := without(nodes, faulty)

	// Record all frames to and from the faulty validator, which then replays them.
	var mu sync.Mutex
	var recorded [][]byte
	changing := make(chan struct{})
	var asked sync.Once
	net.x.Alter(func(from, to Key, frame []byte) [][]byte {
		if m, _, err := decodeFrame(frame, MaxTxBytes); err == nil && m.GetViewChange() != nil && from != faulty.key {
			asked.Do(func() { close(changing) })
		}
		if from == faulty.key || to == faulty.key {
			mu.Lock()
			if len(recorded) < 20000 {
				recorded = append(recorded, frame)
			}
			mu.Unlock()
		}
		return [][]byte{frame}
	})
	end := make(chan struct{})
	var noise sync.WaitGroup
	stop := sync.OnceFunc(func() { close(end); noise.Wait() })
	t.Cleanup(stop)
	noise.Go(func() {
		r := rand.New(rand.NewPCG(1, 2))
		for {
			for _, to := range honest {
				mu.Lock()
				var frame []byte
				if len(recorded) > 0 {
					frame = slices.Clone(recorded[r.IntN(len(recorded))])
				}
				mu.Unlock()
				if len(frame) > 2 && r.IntN(4) == 0 {
					frame[1+r.IntN(len(frame)-1)] ^= byte(1 << r.IntN(8))
				}
				net.x.Inject(faulty.key, to.key, frame)
			}
			if r.IntN(50) == 0 { // Check for the end of the test only occasionally.
				select {
				case <-end:
					return
				default:
				}
			}
		}
	})

	txs := toyTxs(10, 1000)
	net.submit(honest, txs...)
	net.awaitTxs(honest, txs)
	// An isolated leader is a second fault, which is more than four validators tolerate. Progress
	// is not guaranteed until it returns.
	net.isolate(leader, true)
	more := toyTxs(10000, 300)
	net.submit(honest, more...)
	select {
	case <-changing:
	case <-time.After(testTimeout):
		t.Fatal("no validator requested a view change")
	}
	net.isolate(leader, false)
	last := toyTxs(20000, 300)
	net.submit(nodes, last...)
	net.awaitTxs(honest, slices.Concat(txs, more, last))
	stop()
	net.checkAgreement(honest)
}

// TestReplayedNewView replays the new leader's NewView repeatedly during the blocks that follow a
// view change. Without the filter, the library would panic, or write a vote log on which it panics
// later.
func TestReplayedNewView(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, func(c *Config) { c.BatchCount = 50 })
	nodes := net.startAll()
	var mu sync.Mutex
	replay := map[Key][]byte{} // by sender
	net.x.Alter(func(from, to Key, frame []byte) [][]byte {
		m, _, err := decodeFrame(frame, MaxTxBytes)
		if err != nil {
			panic(err)
		}
		mu.Lock()
		defer mu.Unlock()
		if m.GetNewView() != nil {
			replay[from] = frame
		}
		if old := replay[from]; old != nil && (m.GetPrePrepare() != nil || m.GetCommit() != nil) {
			return [][]byte{old, frame, old}
		}
		return [][]byte{frame}
	})
	first := net.leader()
	rest := without(nodes, first)
	net.submit(nodes, toyTxs(0, 500)...)
	net.awaitHeight(first, 2)
	net.isolate(first, true)
	txs := toyTxs(10000, 1000)
	net.submit(rest, txs...)
	net.awaitTxs(rest, txs)
	net.isolate(first, false)
	net.awaitTxs(nodes, txs)
	mu.Lock()
	replays := len(replay)
	mu.Unlock()
	if replays == 0 {
		t.Fatal("no NewView was sent")
	}
	for _, n := range nodes { // The validators must also be able to restart from their vote logs.
		net.stop(n)
	}
	nodes = net.startAll()
	more := toyTxs(20000, 100)
	net.submit(nodes, more...)
	net.awaitTxs(nodes, more)
	net.checkAgreement(nodes)
}

// TestWrongPayloadInViewChange has a validator report its real last block with different
// transactions during a view change. The votes do not cover the payload directly, but these
// transactions must not be committed.
func TestWrongPayloadInViewChange(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, func(c *Config) { c.BatchCount = 50 })
	nodes := net.startAll()
	net.submit(nodes, toyTx(0))
	net.awaitTxs(nodes, toyTxs(0, 1))
	leader := net.leader()
	faulty := without(nodes, leader)[0]
	net.alterMessagesFrom(faulty.key, func(_ Key, m *message) []*message {
		if vd := m.GetViewData(); vd != nil {
			v := viewDataOf(vd)
			v.LastDecision.Payload = encodePayload(toyTxs(666, 2))
			vd.RawViewData = marshal(v)
			vd.Signature = (&instance{engine: faulty.engine, members: faulty.engine.members()}).Sign(vd.RawViewData)
		}
		return unchanged(m)
	})
	net.submit(nodes, toyTxs(10, 500)...)
	net.awaitHeight(leader, 3)
	net.stop(leader)
	rest := without(nodes, leader)
	back := net.start(leader.index)
	txs := toyTxs(10000, 300)
	honest := append(without(rest, faulty), back)
	net.submit(honest, txs...)
	net.awaitTxs(honest, txs)
	net.checkAgreement(honest)
}

// TestEvidence checks that two votes of one validator for different blocks at the same height and
// view are reported once, and that votes with invalid signatures are not reported.
func TestEvidence(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, nil)
	nodes := net.startAll()
	faulty := without(nodes, net.leader())[0]
	net.alterMessagesFrom(faulty.key, func(_ Key, m *message) []*message {
		c := m.GetCommit()
		if c == nil || c.Assist {
			return unchanged(m)
		}
		other := proto.Clone(m).(*message)
		v := voteOfCommit(c)
		block := sha256.Sum256([]byte("another block"))
		v.Block = block[:]
		o := other.GetCommit()
		o.Signature.Msg, o.Signature.Value = encodeVoteInfo(v), seal.SignVote(toyChain, v, testKey(faulty.index))
		unsigned := proto.Clone(other).(*message)
		unsigned.GetCommit().Signature.Value = make([]byte, 64)
		return []*message{unsigned, m, unsigned, other, other}
	})
	pairs := func() []*ledgerv1.VotePair {
		net.mu.Lock()
		defer net.mu.Unlock()
		return slices.Clone(net.evidence)
	}
	next := 0
	// Repeat, because the faulty validator does not vote for blocks that it pulls when it lags.
	net.await("evidence", func() bool {
		txs := toyTxs(next, 100)
		next += 100
		net.submit(nodes, txs...)
		net.awaitTxs(nodes, txs)
		return len(pairs()) > 0
	})
	seen := map[uint64]int{}
	for _, p := range pairs() {
		a, b := p.First, p.Second
		if Key(p.Validator) != faulty.key || a.Height != b.Height || a.View != b.View || slices.Equal(a.Block, b.Block) ||
			!seal.VerifyVote(toyChain, a, p.Validator, a.Signature) || !seal.VerifyVote(toyChain, b, p.Validator, b.Signature) {
			t.Fatalf("invalid evidence: %v", p)
		}
		if seen[a.Height]++; seen[a.Height] > 3 {
			t.Fatalf("height %d is reported %d times by three validators", a.Height, seen[a.Height])
		}
	}
	net.checkAgreement(nodes)
}

// TestEquivocationDetectedFromCertificate checks that a vote sent to this validator is compared
// with the same signer's vote in the certificate.
func TestEquivocationDetectedFromCertificate(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var got []*ledgerv1.VotePair
	w := newEquivocationDetector(toyChain, func(p *ledgerv1.VotePair) { got = append(got, p) })
	vote := func(height uint64, block string, key int) *ledgerv1.Vote {
		b, md := sha256.Sum256([]byte(block)), sha256.Sum256([]byte("md"))
		v := &ledgerv1.Vote{Height: height, View: 1, Block: b[:], Metadata: md[:], ValidatorsVersion: 1}
		v.Signature = seal.SignVote(toyChain, v, testKey(key))
		return v
	}
	certificate := func(height uint64, block string) *ledgerv1.Certificate {
		b := sha256.Sum256([]byte(block))
		c := &ledgerv1.Certificate{Height: height, Block: b[:], View: 1, Metadata: []byte("md")}
		for i := range 3 {
			k := testID(i)
			c.Signatures = append(c.Signatures, &ledgerv1.ValidatorSignature{Validator: k[:], Signature: vote(height, block, i).Signature})
		}
		return c
	}
	w.observe(testID(1), vote(5, "other", 1), 5)
	w.observe(testID(2), vote(5, "block", 2), 5)
	w.observeCertificate(certificate(5, "block"), 1, 5)
	if len(got) != 1 || Key(got[0].Validator) != testID(1) {
		t.Fatalf("evidence %v", got)
	}
	for h := uint64(6); h < soaktest.Size[uint64](800, 800, 2000); h++ {
		w.observe(testID(1), vote(h, "block", 1), h)
		w.observe(testID(1), vote(h+5000, "far", 1), h)
	}
	if len(got) != 1 || len(w.votes) > 3*rememberedHeights || len(w.reported) > 1 {
		t.Fatalf("%d reports, %d votes, %d done", len(got), len(w.votes), len(w.reported))
	}
}

// TestLibraryPanicRestartsInstance checks that a panic of the library ends its instance, and that a
// new instance resumes from the vote log.
func TestLibraryPanicRestartsInstance(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	net := newNetwork(t, 4, longHeartbeat)
	nodes := net.startAll()
	txs := toyTxs(0, 200)
	net.submit(nodes, txs...)
	net.awaitTxs(nodes, txs)
	n := without(nodes, net.leader())[0]
	in := n.engine.running.Load()
	go (&libraryLog{log: n.engine.log, fail: in.fail}).Panicf("simulated panic on node %d", n.index)
	net.await("a new instance", func() bool { o := n.engine.running.Load(); return o != nil && o != in })
	more := toyTxs(1000, 200)
	net.submit(nodes, more...)
	net.awaitTxs(nodes, more)
	net.checkAgreement(nodes)
	if s := n.engine.Status(); s.Restarts != 1 {
		t.Fatalf("status %+v", s)
	}
}

// TestRestorable checks which entries are restored for each way in which a vote log can end.
func TestRestorable(t *testing.T) {
	t.Parallel()
	proposal := func(seq uint64) []byte {
		return marshal(savedProposal(seq))
	}
	commit := marshal(savedCommit())
	change := marshal(savedViewChange())
	for _, c := range []struct {
		name    string
		height  uint64
		entries [][]byte
		want    [][]byte
		fails   bool
	}{
		{"nothing", 3, nil, nil, false},
		{"in flight", 3, [][]byte{proposal(4)}, [][]byte{proposal(4)}, false},
		{"voted", 3, [][]byte{proposal(4), commit}, [][]byte{proposal(4), commit}, false},
		{"voted in a view change", 3, [][]byte{proposal(4), change, commit}, [][]byte{proposal(4), commit}, false},
		{"voted before a view change", 3, [][]byte{proposal(4), commit, change}, [][]byte{proposal(4), commit, change}, false},
		{"pulled meanwhile", 9, [][]byte{proposal(4), commit}, nil, false},
		{"pulled meanwhile, not voted", 4, [][]byte{proposal(4)}, nil, false},
		{"blocks lost", 1, [][]byte{proposal(4), commit}, nil, true},
		{"commit alone", 3, [][]byte{commit}, nil, true},
		{"garbage", 3, [][]byte{proposal(4), {0xff}}, nil, true},
	} {
		got, err := restorable(c.entries, c.height)
		if (err != nil) != c.fails || !slices.EqualFunc(got, c.want, slices.Equal[[]byte]) {
			t.Errorf("%s: %d entries, %v", c.name, len(got), err)
		}
	}
}

// TestDecisionOfBlock checks that a stored block converts to exactly the decision that the
// validators agreed on.
func TestDecisionOfBlock(t *testing.T) {
	t.Parallel()
	net := newNetwork(t, 4, nil)
	nodes := net.startAll()
	txs := toyTxs(0, 10)
	net.submit(nodes, txs...)
	net.awaitTxs(nodes, txs)
	b, err := nodes[0].ledger.Block(1)
	if err != nil {
		t.Fatal(err)
	}
	d, err := decisionOf(b)
	if err != nil {
		t.Fatal(err)
	}
	in := &instance{engine: nodes[1].engine, members: nodes[1].engine.members()}
	for _, s := range d.Signatures {
		if _, err := in.VerifyConsenterSig(s, d.Proposal); err != nil {
			t.Errorf("signature of %d: %v", s.ID, err)
		}
		if _, err := in.VerifyConsenterSig(bft.Signature{ID: s.ID, Value: s.Value, Msg: append(s.Msg, 0)}, d.Proposal); err == nil {
			t.Error("a signature with overlong vote information was accepted")
		}
	}
	d.Proposal.Payload = encodePayload(toyTxs(5, 10))
	if _, err := in.VerifyConsenterSig(d.Signatures[0], d.Proposal); err == nil {
		t.Error("a vote was accepted for different transactions")
	}
}
