package mesh

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestBatches checks that transactions submitted together are sent in few messages, and each only
// once.
func TestBatches(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	const n = 8 * MaxBatch // Every batch fills up, so the timing does not matter.
	a := open(t, 0, func(c *Config) { c.Linger = 10 * time.Second })
	b := open(t, 1, bootstrapFrom(a))
	waitForTopics(t, a, b)
	want := map[string]bool{}
	for i := range n {
		tx := transaction(t, 50, i)
		want[string(tx)] = true
		for range 2 { // The second call finds the transaction already queued.
			if err := a.Submit(tx); err != nil {
				t.Fatal(err)
			}
		}
	}
	eventually(t, "all transactions", func() bool { return len(b.transactions()) >= n })
	for _, tx := range b.transactions() {
		if !want[string(tx)] {
			t.Fatal("received a duplicate transaction, or one that was not submitted")
		}
		delete(want, string(tx))
	}
	if s := a.Status().Topics[1]; s.Out < n/MaxBatch || s.Out > 4*n/MaxBatch {
		t.Errorf("%d transactions in %d messages", n, s.Out)
	}
	if len(a.transactions()) != 0 {
		t.Error("the sender received its own transactions")
	}
}

// TestLargeTransactionsAreSplit publishes transactions that do not fit into one message.
func TestLargeTransactionsAreSplit(t *testing.T) {
	soaktest.SkipShort(t)
	accept := func(c *Config) {
		c.MaxMessage = 256 << 10
		c.Ports.CheckTransaction = func([]byte) error { return nil }
	}
	a := open(t, 0, accept)
	b := open(t, 1, bootstrapFrom(a), accept)
	waitForTopics(t, a, b)
	var txs [][]byte
	for i := range 20 {
		s := seal.SignTransaction(slices.Repeat([]byte{byte(i)}, 60_000), keyOf(50))
		txs = append(txs, encoded(t, s))
	}
	if err := a.PublishTransactions(context.Background(), txs); err != nil {
		t.Fatal(err)
	}
	eventually(t, "all transactions", func() bool { return len(b.transactions()) == len(txs) })
	if s := a.Status().Topics[1]; s.Out != 10 {
		t.Errorf("20 transactions of 60 KB in %d messages of at most 256 KiB", s.Out)
	}
}

// TestQueueIsBounded fills the outgoing queue of a mesh that has not been started.
func TestQueueIsBounded(t *testing.T) {
	c, err := configOf(0, &fakeChain{}).withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	c.QueueTransactions = 5
	m, err := prepare(c)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 5 {
		if err := m.Submit(transaction(t, 50, i)); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 { // A refused transaction must not be marked as sent.
		if err := m.Submit(transaction(t, 50, 9)); !errors.Is(err, ErrBusy) {
			t.Fatalf("Submit to a full queue: got %v, want ErrBusy", err)
		}
	}
	<-m.outgoing
	if err := m.Submit(transaction(t, 50, 9)); err != nil {
		t.Fatal(err)
	}
}

// TestSlowReader checks that messages dropped while a callback blocks are counted and can be
// received again.
func TestSlowReader(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	hold := make(chan struct{})
	release := sync.OnceFunc(func() { close(hold) })
	var mu sync.Mutex
	var got [][]byte
	b := open(t, 1, func(c *Config) {
		c.Ports.Transactions = func(txs [][]byte) {
			<-hold
			mu.Lock()
			defer mu.Unlock()
			got = append(got, txs...)
		}
	})
	t.Cleanup(release) // This runs before Close, which waits for the callback.
	r := newRogue(t, 101, b.Mesh)
	const n = readerQueue + 100
	for i := range n {
		r.publish(TransactionsTopic, encoded(t, batchOf(transaction(t, 50, i))))
		if i%50 == 49 || i == n-1 { // Stay below the per-peer limit of waiting messages.
			eventually(t, "the messages are validated", func() bool { return b.Status().Topics[1].In == int64(i+1) })
		}
	}
	eventually(t, "the reader's queue overflows", func() bool { return b.Status().Topics[1].Overflowed > 0 })
	r.publish(PresenceTopic, encoded(t, presenceOf(101, time.Now())))
	eventually(t, "another topic still delivers", func() bool { return len(b.Orchestrators()) == 1 })
	release()
	count := func() int {
		mu.Lock()
		defer mu.Unlock()
		return len(got)
	}
	eventually(t, "the queued messages are delivered", func() bool { return count() == n-int(b.Status().Topics[1].Overflowed) })
	for i := range n { // Resend them in messages that pubsub has not seen.
		r.publish(TransactionsTopic, encoded(t, batchOf(transaction(t, 50, i), transaction(t, 51, i))))
		if i%50 == 49 || i == n-1 {
			eventually(t, "the resent messages are validated", func() bool { return b.Status().Topics[1].In == int64(n+i+1) })
		}
	}
	eventually(t, "only the dropped transactions are delivered again", func() bool { return count() == 2*n })
}

// TestCloseUnderLoad closes a mesh that is in use. No call may hang, and TestMain checks that no
// goroutine leaks.
func TestCloseUnderLoad(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	a := open(t, 0)
	b := open(t, 1, bootstrapFrom(a))
	waitForTopics(t, a, b)
	var wg sync.WaitGroup
	for g := range 4 {
		wg.Go(func() {
			for i := 0; ; i++ {
				err := b.Submit(transaction(t, 50+g, i))
				b.Status()
				if errors.Is(err, ErrClosed) {
					return
				}
				if err != nil && !errors.Is(err, ErrBusy) {
					t.Errorf("submit: %v", err)
				}
			}
		})
	}
	eventually(t, "some transactions arrive", func() bool { return len(a.transactions()) > 10 })
	for range 2 {
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
	wg.Wait()
	if err := b.PublishPresence(context.Background()); err == nil {
		t.Error("PublishPresence succeeded after Close")
	}
}

func TestListenPortInUse(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c := configOf(0, &fakeChain{})
	c.Listen = []string{"/ip4/127.0.0.1/tcp/" + port}
	if m, err := New(c); err == nil {
		t.Errorf("New succeeded on a port that is in use (Close: %v)", m.Close())
	}
}

// TestPresenceTable checks the table's ordering, rate limit, size limit and expiry.
func TestPresenceTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := Config{
			Key: keyOf(0), Chain: "test-1", MaxOrchestrators: 3, PresenceEvery: time.Second, PresenceExpiry: 5 * time.Second,
		}.withDefaults()
		if err != nil {
			t.Fatal(err)
		}
		tab := newPresenceTable(c, func(id peer.ID) bool { return string(id) == mustPeer(t, 1) })
		see := func(n int, sequence uint64, at time.Duration) error {
			p := presenceOf(n, time.Now().Add(at))
			p.Sequence = sequence
			id, err := PeerOf(p.Key)
			if err != nil {
				t.Fatal(err)
			}
			return tab.record(id, p)
		}
		for n := 10; n < 13; n++ {
			if err := see(n, 5, 0); err != nil {
				t.Fatal(err)
			}
		}
		for name, err := range map[string]error{
			"table full": see(13, 1, 0), "same sequence": see(10, 5, 0), "older sequence": see(10, 4, 0),
			"from the past": see(10, 6, -2*time.Minute), "from the future": see(10, 6, 2*time.Minute),
		} {
			if !errors.Is(err, ErrNotNow) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if err := see(1, 1, 0); err != nil {
			t.Errorf("a full table refused a validator: %v", err)
		}
		if n := len(tab.list()); n != 4 {
			t.Errorf("got %d live orchestrators, want 4", n)
		}
		taken := 0
		for i := range 100 {
			if see(10, uint64(10+i), 0) == nil {
				taken++
			}
		}
		if taken != 8 {
			t.Errorf("accepted a burst of %d presence messages, want 8", taken)
		}
		time.Sleep(4 * time.Second)
		if err := see(11, 9, 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		living := tab.list()
		if len(living) != 1 || living[0].Peer != storedPeer(11, time.Now(), 0).Peer {
			t.Errorf("live orchestrators after all but one expired: %v", living)
		}
		if err := see(13, 1, 0); err != nil {
			t.Errorf("expired entries were not replaced: %v", err)
		}
	})
}
