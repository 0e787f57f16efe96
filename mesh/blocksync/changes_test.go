package blocksync

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-msgio/pbio"
	"github.com/multiformats/go-varint"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// chainWithReplacedValidators builds a chain with the given number of validator changes, and a node
// that serves a snapshot of its last block. The node has pruned the earlier blocks.
func chainWithReplacedValidators(t testing.TB, changes int) (*chaintest.Maker, *node) {
	m := chaintest.New(t, 4, 50)
	for i := range changes {
		m.Swap(chaintest.Key(4 + i%2))
	}
	m.Grow(3, 1)
	cfg := chain.Config{SnapshotBlocks: m.State.Height(), KeepBlocks: 1, SegmentBytes: 100}
	n := newServingNode(t, m, 0, cfg, Allowance{})
	awaitSnapshot(t, n.chain, m.State.Height())
	return m, n
}

// TestJoinAfterChanges joins from genesis after more validator changes than fit into one response.
// A second node then joins with the first as its only peer.
func TestJoinAfterChanges(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m, n := chainWithReplacedValidators(t, chain.MaxChanges+6)
	c, joined := newJoiner(t, m, Config{Dir: t.TempDir(), SnapshotBehind: 1}, n.host)
	if h, err := c.CatchUp(t.Context()); err != nil || h != m.State.Height() {
		t.Fatal(h, err)
	}
	checkSameState(t, joined, m)
	if joined.Status().Low != heightOf(m)+1 {
		t.Fatalf("%+v: the chain did not start from the snapshot", joined.Status())
	}
	server := Serve(c.host, joined, ServerConfig{Patience: generousTimeouts})
	defer server.Close()
	second := openChain(t, chain.Config{Genesis: m.Genesis})
	host := newHost(t, 5001)
	connect(t, host, c.host)
	if h, err := NewClient(host, second, Config{Dir: t.TempDir(), SnapshotBehind: 1, Patience: generousTimeouts}).CatchUp(t.Context()); err != nil || h != m.State.Height() {
		t.Fatal(h, err)
	}
	checkSameState(t, second, m)
	m.Grow(2, 1)
	if _, err := second.Accept(t.Context(), m.Blocks[heightOf(m)-2:]); err != nil {
		t.Fatal(err)
	}
}

func heightOf(m *chaintest.Maker) uint64 { return m.State.Height() }

// TestJoinIsResumedAfterChanges resumes an interrupted download of a snapshot with later
// validators. The validator changes were lost in the restart and must be fetched again.
func TestJoinIsResumedAfterChanges(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m, n := chainWithReplacedValidators(t, 3)
	dir := t.TempDir()
	manifest, err := n.chain.Manifest(heightOf(m))
	if err != nil {
		t.Fatal(err)
	}
	d, err := beginDownload(dir, manifest)
	if err != nil {
		t.Fatal(err)
	}
	b, err := n.chain.Chunk(heightOf(m), 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.put(0, b); err != nil {
		t.Fatal(err)
	}
	source := &countingSource{Source: n.chain, seen: map[uint32]int{}}
	if err := n.server.Close(); err != nil {
		t.Fatal(err)
	}
	n.server = Serve(n.host, source, ServerConfig{Patience: generousTimeouts})
	defer n.server.Close()
	c, joined := newJoiner(t, m, Config{Dir: dir, SnapshotBehind: 1}, n.host)
	if _, err := c.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	checkSameState(t, joined, m)
	if source.asked.Load() != 0 {
		t.Fatal("the chunk was fetched again")
	}
}

// prunedChangesSource has no proofs of validator changes.
type prunedChangesSource struct{ Source }

func (prunedChangesSource) Changes(uint64, int) ([]*ledgerv1.ValidatorsProof, bool, error) {
	return nil, false, chain.ErrPruned
}

// TestPeerWithoutValidatorChanges uses a peer that joined from a trusted block and cannot prove the
// validator changes. It must not be banned, and a node that trusts the same block can join from it.
func TestPeerWithoutValidatorChanges(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m, n := chainWithReplacedValidators(t, 3)
	if err := n.server.Close(); err != nil {
		t.Fatal(err)
	}
	n.server = Serve(n.host, prunedChangesSource{n.chain}, ServerConfig{Patience: generousTimeouts})
	defer n.server.Close()
	var seen banRecorder
	c, _ := newJoiner(t, m, Config{Dir: t.TempDir(), SnapshotBehind: 1, OnLiar: seen.record}, n.host)
	if _, err := c.CatchUp(t.Context()); !errors.Is(err, chain.ErrTrust) {
		t.Fatal(err)
	}
	if err := seen.of(n.host.ID()); err != nil {
		t.Fatal(err)
	}
	head := m.State.Head()
	trusting := openChain(t, chain.Config{Genesis: m.Genesis, Trusted: chain.Trusted{Height: heightOf(m), Hash: head[:]}})
	if h, err := NewClient(c.host, trusting, Config{Dir: t.TempDir(), SnapshotBehind: 1, Patience: generousTimeouts}).CatchUp(t.Context()); err != nil || h != m.State.Height() {
		t.Fatal(h, err)
	}
}

func changesMessage(more bool, changes ...*ledgerv1.ValidatorsProof) *ledgerv1.BlockResponse {
	return &ledgerv1.BlockResponse{Kind: &ledgerv1.BlockResponse_Changes{Changes: &ledgerv1.ValidatorChanges{Changes: changes, More: more}}}
}

// TestByzantineChanges has a peer offer a valid snapshot but send invalid validator changes in many
// ways. The joining node must switch to the honest peer.
func TestByzantineChanges(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m, honest := chainWithReplacedValidators(t, 6)
	manifest, err := honest.chain.Manifest(heightOf(m))
	if err != nil {
		t.Fatal(err)
	}
	all, more, err := honest.chain.Changes(1, 0)
	if err != nil || more || len(all) != 6 {
		t.Fatal(all, more, err)
	}
	respond := func(r *ledgerv1.BlockResponse) func(network.Stream, pbio.Writer, uint64) {
		return func(_ network.Stream, w pbio.Writer, _ uint64) { _ = w.WriteMsg(r) }
	}
	forged := proto.CloneOf(all[0])
	forged.Proof.Value[len(forged.Proof.Value)-1] ^= 1
	unsigned := proto.CloneOf(all[0])
	unsigned.Certificate = nil
	repeated := &ledgerv1.ValidatorsProof{Header: all[0].Header, Certificate: all[0].Certificate, Proof: all[0].Proof}
	for name, c := range map[string]struct {
		answer func(s network.Stream, w pbio.Writer, after uint64)
		faulty bool // whether the fault is provable
	}{
		"forged":    {respond(changesMessage(false, forged)), true},
		"unsigned":  {respond(changesMessage(false, unsigned)), true},
		"reordered": {respond(changesMessage(false, all[1], all[0])), true},
		"a gap":     {respond(changesMessage(false, all[0], all[2], all[3])), true},
		"same change forever": {func(_ network.Stream, w pbio.Writer, _ uint64) {
			_ = w.WriteMsg(changesMessage(true, repeated))
		}, true},
		"empty with more set": {respond(changesMessage(true)), true},
		"too many": {func(_ network.Stream, w pbio.Writer, _ uint64) {
			_ = w.WriteMsg(changesMessage(false, make([]*ledgerv1.ValidatorsProof, chain.MaxChanges+1)...))
		}, true},
		"empty ones": {respond(changesMessage(false, &ledgerv1.ValidatorsProof{})), true},
		"oversized": {func(s network.Stream, _ pbio.Writer, _ uint64) {
			_, _ = s.Write(varint.ToUvarint(maxChanges + 1))
			_, _ = s.Write(bytes.Repeat([]byte{0}, 1000))
		}, true},
		"garbage":     {func(s network.Stream, _ pbio.Writer, _ uint64) { _, _ = s.Write([]byte{4, 0x22, 0xff, 0xff, 0xff}) }, true},
		"a status":    {respond(statusMessage(m, heightOf(m))), true},
		"too few":     {respond(changesMessage(false, all[0])), false},
		"none":        {respond(changesMessage(false)), false},
		"has none":    {respond(endMessage(ledgerv1.SyncCode_SYNC_CODE_PRUNED)), false},
		"always busy": {respond(endMessage(ledgerv1.SyncCode_SYNC_CODE_BUSY)), false},
		"resets":      {func(s network.Stream, _ pbio.Writer, _ uint64) { _ = s.Reset() }, false},
		"drips": {func(s network.Stream, _ pbio.Writer, _ uint64) {
			_, err := s.Write(varint.ToUvarint(1000))
			for range 100 {
				if err != nil {
					return
				}
				time.Sleep(50 * time.Millisecond)
				_, err = s.Write([]byte{0})
			}
		}, false},
		"one at a time": {func(_ network.Stream, w pbio.Writer, after uint64) { // This is slow but valid.
			_ = w.WriteMsg(changesMessage(after < 6, all[after-1]))
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			var asked atomic.Int64
			faulty := newScriptedHost(t, 1, func(s network.Stream) {
				defer s.Close()
				var q ledgerv1.BlockRequest
				if pbio.NewDelimitedReader(s, maxRequest).ReadMsg(&q) != nil {
					return
				}
				w := pbio.NewDelimitedWriter(s)
				switch k := q.Kind.(type) {
				case *ledgerv1.BlockRequest_Changes:
					asked.Add(1)
					c.answer(s, w, k.Changes.AfterVersion)
				case *ledgerv1.BlockRequest_Status:
					_ = w.WriteMsg(statusMessage(m, heightOf(m)))
				default:
					_ = w.WriteMsg(endMessage(ledgerv1.SyncCode_SYNC_CODE_PRUNED))
				}
			}, func(s network.Stream) {
				defer s.Close()
				var q ledgerv1.SnapshotRequest
				if pbio.NewDelimitedReader(s, maxRequest).ReadMsg(&q) != nil {
					return
				}
				if q.GetList() != nil {
					_ = pbio.NewDelimitedWriter(s).WriteMsg(manifestMessage(manifest)())
					return
				}
				_ = pbio.NewDelimitedWriter(s).WriteMsg(notFound())
			})
			var seen banRecorder
			client, joined := newJoiner(t, m, Config{Dir: t.TempDir(), SnapshotBehind: 1, Patience: timeoutsFor(name), OnLiar: seen.record}, faulty, honest.host)
			client.ranks.failed(honest.host.ID(), time.Now()) // Make the client try the faulty peer first.
			for range 20 {
				if _, err = client.CatchUp(t.Context()); err == nil && joined.Height() == heightOf(m) {
					break
				}
			}
			if err != nil {
				t.Fatal(err)
			}
			checkSameState(t, joined, m)
			if asked.Load() == 0 || asked.Load() > 10 {
				t.Errorf("the faulty peer was asked %d times, want 1 to 10", asked.Load())
			}
			if got := seen.of(faulty.ID()); (got != nil) != c.faulty {
				t.Errorf("reason for banning the faulty peer: %v; want banned: %v", got, c.faulty)
			}
			if got := seen.of(honest.host.ID()); got != nil {
				t.Errorf("the honest peer was banned: %v", got)
			}
		})
	}
}

// TestSnapshotContradictsValidatorChanges has a peer offer a snapshot that is not signed by the
// validators to which its own changes lead.
func TestSnapshotContradictsValidatorChanges(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m, honest := chainWithReplacedValidators(t, 3)
	lie := &badSignatureSource{Source: honest.chain}
	h1 := newHost(t, 1)
	server := Serve(h1, lie, ServerConfig{Patience: generousTimeouts})
	defer server.Close()
	var seen banRecorder
	c, joined := newJoiner(t, m, Config{Dir: t.TempDir(), SnapshotBehind: 1, OnLiar: seen.record}, h1)
	if _, err := c.CatchUp(t.Context()); err == nil {
		t.Fatal("joined from an uncertified snapshot")
	}
	if seen.of(h1.ID()) == nil || joined.Height() != 0 {
		t.Fatal("the peer was not banned, or the chain advanced")
	}
	connect(t, c.host, honest.host)
	if _, err := c.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	checkSameState(t, joined, m)
}

type badSignatureSource struct{ Source }

func (l *badSignatureSource) Manifest(height uint64) (*ledgerv1.SnapshotManifest, error) {
	m, err := l.Source.Manifest(height)
	if err == nil {
		m = proto.CloneOf(m)
		m.Block.Certificate.Signatures[0].Signature[5] ^= 1
	}
	return m, err
}

// TestChangesAllowance requests the changes after existing and nonexistent versions, and then
// exceeds the rate limit.
func TestChangesAllowance(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m, n := chainWithReplacedValidators(t, 2)
	c, _ := newJoiner(t, m, Config{}, n.host)
	for after, want := range map[uint64]int{0: 2, 1: 2, 2: 1, 3: 0, 1<<64 - 1: 0} {
		got, err := c.fetchChanges(t.Context(), n.host.ID(), after)
		if err != nil || len(got.Changes) != want || got.More {
			t.Errorf("after %d: %v %v", after, got, err)
		}
	}
	if err := n.server.Close(); err != nil {
		t.Fatal(err)
	}
	n.server = Serve(n.host, n.chain, ServerConfig{Patience: generousTimeouts, Allowance: Allowance{Requests: 0.001, Bytes: 1}})
	defer n.server.Close()
	if _, err := c.fetchChanges(t.Context(), n.host.ID(), 1); err != nil {
		t.Fatal(err)
	}
	if _, err := c.fetchChanges(t.Context(), n.host.ID(), 1); !errors.Is(err, ErrBusy) {
		t.Fatal(err)
	}
}

// FuzzChanges fuzzes responses with validator changes. They must never lead to a validator set that
// was not agreed on.
func FuzzChanges(f *testing.F) {
	m := chaintest.New(f, 4, 2)
	m.Swap(chaintest.Key(5))
	m.Swap(chaintest.Key(4))
	by := openChain(f, chain.Config{Genesis: m.Genesis})
	if _, err := by.Accept(f.Context(), m.Blocks); err != nil {
		f.Fatal(err)
	}
	all, _, err := by.Changes(1, 0)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(framed(f, changesMessage(false, all...)))
	f.Add(framed(f, changesMessage(true, all[1], all[0])))
	f.Add(framed(f, changesMessage(true)))
	last := m.Grow(1, 1)
	c := openChain(f, chain.Config{Genesis: m.Genesis})
	f.Fuzz(func(t *testing.T, data []byte) {
		var a ledgerv1.BlockResponse
		if readMessage(bytes.NewReader(data), maxChanges, &a) != nil || a.GetChanges() == nil {
			return
		}
		path := c.Road()
		err := applyChanges(path, a.GetChanges(), 3)
		if (err == nil) != (path.Version() == 3 || a.GetChanges().More && err == nil) {
			t.Fatalf("version %d: %v", path.Version(), err)
		}
		if path.Version() == 3 && path.Trusts(last) != nil {
			t.Fatal("the changes led to a different validator set")
		}
	})
}
