package operator

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestAddressOf(t *testing.T) {
	for remote, want := range map[string]string{
		"192.0.2.7:1": "192.0.2.7/32", "[::ffff:192.0.2.7]:1": "192.0.2.7/32", "[2001:db8:1:2:3::4]:1": "2001:db8:1:2::/64",
		"[fe80::1%eth0]:1": "fe80::/64", "[::1]:1": "::/64", "@": "invalid Prefix", "": "invalid Prefix",
	} {
		p := addressOf(&http.Request{RemoteAddr: remote})
		if p.String() != want {
			t.Errorf("%q is %s, want %s", remote, p, want)
		}
	}
	for remote, want := range map[string]bool{"127.0.0.1:1": true, "[::1]:1": true, "10.0.0.1:1": false, "[::2:0:0:0:1]:1": false, "@": false} {
		if got := isLoopbackPrefix(addressOf(&http.Request{RemoteAddr: remote})); got != want {
			t.Errorf("isLoopbackPrefix for %s = %v", remote, got)
		}
	}
}

// When the table is full, new addresses share one limit, and idle clients are evicted.
func TestFullAnonymousClientTable(t *testing.T) {
	soaktest.SkipShort(t)
	synctest.Test(t, func(t *testing.T) {
		vs := newAnonymousClients(AnonymousLimits{Rate: 1, Burst: 10, Requests: 1 << 20}.withDefaults())
		address := func(i int) netip.Prefix {
			return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), 32)
		}
		use := func(i int) *anonymousClient {
			v, err := vs.begin(address(i))
			if err != nil {
				t.Fatal(err)
			}
			defer v.end()
			_ = v.client.spend(5)
			return v.client
		}
		for i := range maxAnonymousClients {
			use(i)
		}
		if a, b := use(maxAnonymousClients), use(maxAnonymousClients+1); a != b || a == use(1) || len(vs.known) != maxAnonymousClients {
			t.Errorf("with %d known clients, new addresses do not share one limit", len(vs.known))
		}
		time.Sleep(4 * time.Second) // No client is idle yet.
		use(maxAnonymousClients)
		if len(vs.known) != maxAnonymousClients {
			t.Error("a client was evicted before its limit had refilled")
		}
		time.Sleep(2 * time.Second) // Now the clients that spent 5 units are idle.
		v, err := vs.begin(address(3))
		if err != nil {
			t.Fatal(err)
		}
		use(maxAnonymousClients)
		if len(vs.known) != 3 { // the client with an open request, the one that spent twice as much, and the new one
			t.Errorf("%d known clients, want 3", len(vs.known))
		}
		v.end()
		if v := vs.known[address(3)]; v.requests.n.Load() != 0 || vs.requests.n.Load() != 0 {
			t.Error("a request that has ended is still counted")
		}
	})
}

func TestSemaphore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := make(semaphore, 1)
		if err := q.acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := q.acquire(t.Context()); !errors.Is(err, errBusy) || time.Since(began) != semaphoreTimeout {
			t.Error(err, time.Since(began))
		}
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if err := q.acquire(gone); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		time.AfterFunc(time.Second, q.release)
		if err := q.acquire(t.Context()); err != nil {
			t.Error(err)
		}
		q.release()
	})
}

// fakeChain is a chain in which every block has a configurable size.
type fakeChain struct {
	Ledger
	state ledger.State
	bytes int
	low   uint64
	reads int
}

func (p *fakeChain) State() ledger.State { return p.state }

func (p *fakeChain) Block(height uint64) (LedgerBlock, error) {
	p.reads++
	if height < p.low {
		return LedgerBlock{}, ErrLedgerPruned
	}
	return LedgerBlock{Hash: fakeHash(height), Block: &ledgerv1.CertifiedBlock{Block: &ledgerv1.Block{
		Transactions: [][]byte{make([]byte, p.bytes)},
	}}}, nil
}

func fakeHash(height uint64) (h ledger.Hash) {
	copy(h[:], fmt.Sprint("block ", height))
	return h
}

// A page is limited by the size of the blocks as well as by their number.
func TestLargeBlocksEndAPage(t *testing.T) {
	p := &fakeChain{bytes: 2 << 20}
	seen := 0
	next, read, err := eachBlock(t.Context(), p, 1001, 128, func(uint64, LedgerBlock) (bool, error) { seen++; return true, nil })
	if err != nil || seen != 8 || next != 993 || read < 16<<20 {
		t.Error(seen, next, read, err)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := eachBlock(gone, p, 1001, 128, nil); !errors.Is(err, context.Canceled) {
		t.Error("eachBlock continued after cancellation:", err)
	}
}

// The index reads each block once, however often unknown hashes are looked up.
func TestHashIndexReadsEachBlockOnce(t *testing.T) {
	p, x := &fakeChain{low: 1}, newHashIndex(50)
	grow := func(n int) {
		for range n {
			p.state = stateAfter(t, p.state)
		}
	}
	find := func(height uint64) bool {
		t.Helper()
		got, err := x.find(t.Context(), p, fakeHash(height))
		if err != nil && !errors.Is(err, ErrNotOnLedger) || err == nil && got != height {
			t.Fatal(got, err)
		}
		return err == nil
	}
	grow(30)
	if !find(30) || p.reads != 1 {
		t.Errorf("the last block after %d reads", p.reads)
	}
	if !find(12) || p.reads != 19 || find(31) || find(99) || p.reads != 30 {
		t.Errorf("%d reads", p.reads)
	}
	grow(40)
	if !find(70) || !find(21) || find(19) || p.reads != 70 || len(x.heights) != 50 || len(x.hashes) != 50 {
		t.Errorf("%d reads, %d and %d blocks kept", p.reads, len(x.heights), len(x.hashes))
	}
	grow(60) // This exceeds the capacity, so the index restarts.
	if !find(130) || !find(81) || find(80) || p.reads != 120 || len(x.heights) != 50 {
		t.Errorf("%d reads, %d blocks kept", p.reads, len(x.heights))
	}
	grow(10)
	p.low = 139 // The chain was restored from a snapshot.
	if !find(140) || !find(139) || find(135) || find(138) {
		t.Error("wrong lookup results after pruning")
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	grow(1)
	if _, err := x.find(gone, p, fakeHash(141)); !errors.Is(err, context.Canceled) || !find(141) {
		t.Error("lookup with a cancelled context:", err)
	}
}

// Each lookup indexes a bounded number of large blocks, and repeated lookups complete the index.
func TestHashIndexFillsIncrementally(t *testing.T) {
	soaktest.SkipShort(t)
	p, x := &fakeChain{low: 1, bytes: 2 << 20}, newHashIndex(1000)
	for range 80 {
		p.state = stateAfter(t, p.state)
	}
	for _, want := range []error{errIndexing, errIndexing, ErrNotOnLedger} {
		before := p.reads
		if _, err := x.find(t.Context(), p, fakeHash(99)); !errors.Is(err, want) || p.reads-before > 32 {
			t.Errorf("%v after %d reads, want %v", err, p.reads-before, want)
		}
	}
	if h, err := x.find(t.Context(), p, fakeHash(1)); err != nil || h != 1 || p.reads != 80 {
		t.Error(h, err, p.reads)
	}
}

// Slow readers hold responses in memory, so the total size of the responses in flight is limited.
func TestInFlightResponseBytesAreBounded(t *testing.T) {
	vs := newAnonymousClients(AnonymousLimits{AnswerBytes: 100}.withDefaults())
	var inside []*anonymousRequest
	for i := range 3 {
		v, err := vs.begin(netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 32))
		if err != nil {
			t.Fatal(err)
		}
		inside = append(inside, v)
	}
	for i, want := range []error{nil, nil, errBusy} {
		if err := inside[i].reserveResponse(40); !errors.Is(err, want) {
			t.Errorf("answer %d: %v", i, err)
		}
	}
	inside[0].end()
	if err := inside[2].reserveResponse(40); err != nil {
		t.Error(err)
	}
	inside[1].end()
	inside[2].end()
	if n := vs.responseBytes.n.Load(); n != 0 {
		t.Errorf("%d bytes are still counted", n)
	}
}

// A rate limit error states when the next request will be accepted, taking later charges into
// account.
func TestRateLimitErrorHasRetryDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newAnonymousClients(AnonymousLimits{Rate: 4, Burst: 10}.withDefaults()).newClient(false)
		for range 10 {
			if err := v.spend(1); err != nil {
				t.Fatal(err)
			}
		}
		v.charge(7)
		refused, ok := errors.AsType[*connect.Error](toConnect(v.spend(1)))
		if !ok || refused.Code() != connect.CodeResourceExhausted {
			t.Fatal(refused)
		}
		var wait time.Duration
		for _, d := range refused.Details() {
			m, err := d.Value()
			if err != nil {
				t.Fatal(err)
			}
			if r, ok := m.(*errdetails.RetryInfo); ok {
				wait = r.RetryDelay.AsDuration()
			}
		}
		if wait != 2*time.Second {
			t.Errorf("retry delay is %s, want 2s", wait)
		}
		time.Sleep(wait)
		if err := v.spend(1); err != nil {
			t.Error(err)
		}
	})
}
