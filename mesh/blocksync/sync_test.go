package blocksync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-msgio/pbio"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestCatchUpByBlocks(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m := chaintest.New(t, 4, 2)
	m.Grow(150, 1)
	m.Swap(chaintest.Key(6))
	m.Grow(20, 2)
	var hosts []host.Host
	for i := range 3 {
		hosts = append(hosts, newServingNode(t, m, i, chain.Config{}, Allowance{}).host)
	}
	c, joined := newJoiner(t, m, Config{}, hosts...)
	if h, err := c.CatchUp(t.Context()); err != nil || h != 171 {
		t.Fatal(h, err)
	}
	checkSameState(t, joined, m)
	if h, err := c.CatchUp(t.Context()); err != nil || h != 171 {
		t.Fatalf("CatchUp on an up-to-date chain: %d %v", h, err)
	}
}

func TestPull(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m := chaintest.New(t, 4, 2)
	m.Grow(140, 1)
	var hosts []host.Host
	for i := range 3 {
		hosts = append(hosts, newServingNode(t, m, i, chain.Config{}, Allowance{}).host)
	}
	c, joined := newJoiner(t, m, Config{}, hosts...)
	target, err := c.Target(t.Context())
	if err != nil || target != 140 {
		t.Fatal(target, err)
	}
	// Like the consensus engine, commit the blocks one by one and stop partway.
	enough := errors.New("enough")
	next := uint64(1)
	take := func(b *ledgerv1.CertifiedBlock) error {
		if next == 100 {
			return enough
		}
		if !proto.Equal(b, m.Blocks[next-1]) {
			t.Errorf("block %d is not the next one", next)
		}
		next++
		return joined.Commit(b.Block, b.Certificate)
	}
	if err := c.Pull(t.Context(), 1, target, take); !errors.Is(err, enough) || joined.Height() != 99 {
		t.Fatal(err, joined.Height())
	}
	next++
	if err := c.Pull(t.Context(), 100, target, func(b *ledgerv1.CertifiedBlock) error { return joined.Commit(b.Block, b.Certificate) }); err != nil {
		t.Fatal(err)
	}
	checkSameState(t, joined, m)
	if err := c.Pull(t.Context(), 141, 150, take); !errors.Is(err, ErrNobody) {
		t.Fatalf("Pull of nonexistent blocks: got %v, want ErrNobody", err)
	}
}

// TestTargetWithASilentValidator checks that the answers that arrive in time count, although the
// caller's context ends while another is missing.
func TestTargetWithASilentValidator(t *testing.T) {
	m := chaintest.New(t, 4, 2)
	// The client resets a stream once it has read the answer.
	read := make(chan struct{}, 3)
	answer := func(s network.Stream) {
		for pbio.NewDelimitedWriter(s).WriteMsg(statusMessage(m, 7)) == nil {
		}
		read <- struct{}{}
	}
	silent := newScriptedHost(t, 2, func(network.Stream) {}, nil)
	first, second := newScriptedHost(t, 0, answer, nil), newScriptedHost(t, 1, answer, nil)
	target := func(answering ...host.Host) (uint64, error) {
		c, _ := newJoinerWithKey(t, m, 5001+len(answering), append(answering, silent)...)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			for range answering {
				<-read
			}
			cancel()
		}()
		return c.Target(ctx)
	}
	if h, err := target(first, second); h != 7 || err != nil {
		t.Errorf("with two answers: %d, %v; want 7", h, err)
	}
	if h, err := target(first); h != 0 || !errors.Is(err, context.Canceled) {
		t.Errorf("with one answer: %d, %v; want the context's error", h, err)
	}
	c, _ := newJoiner(t, m, Config{Patience: Timeouts{Status: 50 * time.Millisecond}}, silent)
	if h, err := c.Target(t.Context()); h != 0 || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("after the timeout of the request: %d, %v; want context.DeadlineExceeded", h, err)
	}
}

// TestTarget checks that one faulty validator cannot inflate the target, and that there is no
// target without enough valid reports.
func TestTarget(t *testing.T) {
	m := chaintest.New(t, 4, 2)
	m.Grow(3, 1)
	low := newServingNode(t, m, 0, chain.Config{}, Allowance{})
	m.Grow(4, 1)
	high := newServingNode(t, m, 1, chain.Config{}, Allowance{})
	inflated := newScriptedHost(t, 2, statusHandler(m, 1<<60), nil)
	c, _ := newJoiner(t, m, Config{}, low.host, high.host, inflated)
	if h, err := c.Target(t.Context()); err != nil || h != 7 {
		t.Fatal(h, err)
	}
	alone, _ := newJoinerWithKey(t, m, 5001, low.host)
	if h, err := alone.Target(t.Context()); err != nil || h != 0 {
		t.Fatalf("with one of four validators responding: %d %v", h, err)
	}
	other := chaintest.New(t, 1, 1)
	foreign, _ := newJoinerWithKey(t, other, 5002, low.host)
	if h, err := foreign.Target(t.Context()); err != nil || h != 0 {
		t.Fatalf("with a peer on another chain: %d %v", h, err)
	}
	unconnected, _ := newJoinerWithKey(t, m, 5003)
	if _, err := unconnected.CatchUp(t.Context()); !errors.Is(err, ErrNoTarget) {
		t.Fatal(err)
	}
}

func newJoinerWithKey(t testing.TB, m *chaintest.Maker, n int, to ...host.Host) (*Client, *chain.Chain) {
	t.Helper()
	c := openChain(t, chain.Config{Genesis: m.Genesis})
	h := newHost(t, n)
	connect(t, h, to...)
	return NewClient(h, c, Config{Patience: generousTimeouts}), c
}

func TestJoinBySnapshot(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m := chaintest.New(t, 4, 12_000) // enough accounts for more than one chunk
	m.Grow(20, 2)
	cfg := chain.Config{SnapshotBlocks: 20, KeepBlocks: 1, SegmentBytes: 100}
	nodes := []*node{newServingNode(t, m, 0, cfg, Allowance{}), newServingNode(t, m, 1, cfg, Allowance{})}
	for _, n := range nodes {
		awaitSnapshot(t, n.chain, 20)
	}
	m.Grow(7, 1)
	for _, n := range nodes {
		if _, err := n.chain.Accept(t.Context(), m.Blocks); err != nil {
			t.Fatal(err)
		}
	}
	c, joined := newJoiner(t, m, Config{Dir: t.TempDir()}, nodes[0].host, nodes[1].host)
	if h, err := c.CatchUp(t.Context()); err != nil || h != 27 {
		t.Fatal(h, err)
	}
	checkSameState(t, joined, m)
	if joined.Status().Low != 21 {
		t.Fatalf("%+v: the chain did not start from the snapshot", joined.Status())
	}
	if left, err := os.ReadDir(c.cfg.Dir); err != nil || len(left) != 0 {
		t.Fatal("the download directory was not cleaned up", err)
	}
}

// countingSource counts chunk requests, and reports every chunk as missing once limit is exceeded.
type countingSource struct {
	Source
	asked, limit atomic.Int64
	mu           sync.Mutex
	seen         map[uint32]int
}

func (s *countingSource) Chunk(height uint64, n uint32) ([]byte, error) {
	if s.asked.Add(1) > s.limit.Load() {
		return nil, chain.ErrNotFound
	}
	s.mu.Lock()
	s.seen[n]++
	s.mu.Unlock()
	return s.Source.Chunk(height, n)
}

func TestSnapshotIsResumed(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m := chaintest.New(t, 1, 45_000) // enough accounts for several chunks
	m.Grow(10, 1)
	n := newServingNode(t, m, 0, chain.Config{SnapshotBlocks: 10}, Allowance{})
	awaitSnapshot(t, n.chain, 10)
	source := &countingSource{Source: n.chain, seen: map[uint32]int{}}
	source.limit.Store(3)
	if err := n.server.Close(); err != nil {
		t.Fatal(err)
	}
	n.server = Serve(n.host, source, ServerConfig{Patience: generousTimeouts})
	defer n.server.Close()
	dir := t.TempDir()
	c, joined := newJoiner(t, m, Config{Dir: dir, Parallel: 1, SnapshotBehind: 1}, n.host)
	var errs []error
	offers := c.offers(t.Context(), &errs)
	if len(offers) != 1 || len(offers[0].manifest.Chunks) < 4 {
		t.Fatal(offers, errs)
	}
	if err := c.download(t.Context(), offers[0]); !errors.Is(err, ErrNobody) {
		t.Fatalf("after three chunks: %v", err)
	}
	// Corrupt a downloaded chunk before resuming.
	corrupt, err := filepath.Glob(filepath.Join(dir, "*", chunkFile(1)))
	if err != nil || len(corrupt) != 1 {
		t.Fatal(corrupt, err)
	}
	if err := os.WriteFile(corrupt[0], []byte("rot"), 0o600); err != nil {
		t.Fatal(err)
	}
	source.limit.Store(1 << 30)
	if h, err := c.CatchUp(t.Context()); err != nil || h != 10 {
		t.Fatal(h, err)
	}
	checkSameState(t, joined, m)
	for chunk, times := range source.seen {
		want := 1
		if chunk == 1 {
			want = 2
		}
		if times != want {
			t.Errorf("chunk %d was fetched %d times, want %d", chunk, times, want)
		}
	}
	if joined.Status().Low != 11 {
		t.Fatal("the chain did not start from the snapshot")
	}
}

func TestAllowance(t *testing.T) {
	m := chaintest.New(t, 1, 2)
	m.Grow(5, 1)
	n := newServingNode(t, m, 0, chain.Config{}, Allowance{Requests: 0.001, Bytes: 1})
	c, _ := newJoiner(t, m, Config{}, n.host)
	if _, err := c.status(t.Context(), n.host.ID()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.status(t.Context(), n.host.ID()); !errors.Is(err, ErrBusy) {
		t.Fatalf("second request: got %v, want ErrBusy", err)
	}
}

// TestInvalidRequests sends requests that a Client would never send.
func TestInvalidRequests(t *testing.T) {
	m := chaintest.New(t, 1, 2)
	m.Grow(5, 1)
	n := newServingNode(t, m, 0, chain.Config{SnapshotBlocks: 5}, Allowance{})
	awaitSnapshot(t, n.chain, 5)
	c, _ := newJoiner(t, m, Config{}, n.host)
	bad, missing := ledgerv1.SyncCode_SYNC_CODE_BAD_REQUEST, ledgerv1.SyncCode_SYNC_CODE_NOT_FOUND
	for _, q := range []struct {
		r    *ledgerv1.RangeRequest
		code ledgerv1.SyncCode
	}{
		{&ledgerv1.RangeRequest{}, bad},
		{&ledgerv1.RangeRequest{From: 1, Count: MaxRange + 1, MaxBytes: 1}, bad},
		{&ledgerv1.RangeRequest{From: 1, Count: 1, MaxBytes: MaxRangeBytes + 1}, bad},
		{&ledgerv1.RangeRequest{From: 1<<64 - 1, Count: 5, MaxBytes: 1}, bad},
		{&ledgerv1.RangeRequest{From: 6, Count: 5, MaxBytes: 1}, missing},
	} {
		request := &ledgerv1.BlockRequest{Kind: &ledgerv1.BlockRequest_Range{Range: q.r}}
		call, done, err := sendRequest(t.Context(), c.host, n.host.ID(), blocksProtocol, generousTimeouts, maxResponse, request)
		if err != nil {
			t.Fatal(err)
		}
		var r ledgerv1.BlockResponse
		if err := call.next(&r); err != nil || r.GetEnd() != q.code {
			t.Errorf("%v: %v %v", q.r, r.Kind, err)
		}
		done()
	}
	for _, q := range []struct {
		r    *ledgerv1.SnapshotChunkRequest
		code ledgerv1.SyncCode
	}{
		{&ledgerv1.SnapshotChunkRequest{Height: 5, Chunk: 1 << 30}, bad},
		{&ledgerv1.SnapshotChunkRequest{Height: 5, Chunk: 40}, missing},
		{&ledgerv1.SnapshotChunkRequest{Height: 4}, missing},
	} {
		request := &ledgerv1.SnapshotRequest{Kind: &ledgerv1.SnapshotRequest_Chunk{Chunk: q.r}}
		call, done, err := sendRequest(t.Context(), c.host, n.host.ID(), snapshotProtocol, generousTimeouts, maxChunk, request)
		if err != nil {
			t.Fatal(err)
		}
		var r ledgerv1.SnapshotResponse
		if err := call.next(&r); err != nil || r.GetEnd() != q.code {
			t.Errorf("%v: %v %v", q.r, r.Kind, err)
		}
		done()
	}
}

func TestAnotherGenesisIsReportedOnce(t *testing.T) {
	t.Parallel()
	other := newServingNode(t, chaintest.New(t, 4, 1), 0, chain.Config{}, Allowance{}).host
	m := chaintest.New(t, 4, 2)
	var log strings.Builder
	c, _ := newJoiner(t, m, Config{Log: slog.New(slog.NewTextHandler(&log, nil))}, other)
	for range 3 {
		if heights := c.Heights(t.Context(), []peer.ID{other.ID()}); len(heights) > 0 || !c.HasOtherGenesis(other.ID()) {
			t.Fatalf("the peer counts as one of this chain: %v", heights)
		}
	}
	if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, fmt.Sprintf("%x", m.State.Head())) {
		t.Errorf("want one line with the hash of block 0:\n%s", text)
	}
}
