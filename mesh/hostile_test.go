package mesh

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/libp2p/go-libp2p-pubsub/pb"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/soaktest"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func encoded(t testing.TB, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func batchOf(txs ...[]byte) *ledgerv1.TransactionBatch {
	return &ledgerv1.TransactionBatch{Transactions: txs}
}

func presenceOf(n int, at time.Time) *ledgerv1.Presence {
	return &ledgerv1.Presence{Node: "n", Sequence: 1, AtUs: at.UnixMicro(), Key: public(keyOf(n)), Addresses: []string{"/ip4/127.0.0.1/tcp/1"}}
}

func announceOf(header, certificate []byte) *ledgerv1.BlockAnnounce {
	return &ledgerv1.BlockAnnounce{Header: header, Certificate: certificate}
}

// invalidMessages returns messages that must not be delivered, by name. The data function builds
// the message for rogue peer n, and penalised is true if it lowers the sender's score.
func invalidMessages(t *testing.T) map[string]struct {
	topic     string
	data      func(n int) []byte
	edit      func(*pb.Message)
	penalised bool
} {
	presence := func(edit func(*ledgerv1.Presence)) func(int) []byte {
		return func(n int) []byte {
			p := presenceOf(n, time.Now())
			edit(p)
			return encoded(t, p)
		}
	}
	is := func(m proto.Message) func(int) []byte { return func(int) []byte { return encoded(t, m) } }
	block := func(height, version uint64, signers ...int) func(int) []byte {
		return is(announceOf(certified(t, height, version, signers...)))
	}
	var many [][]byte
	for i := range MaxBatch + 1 {
		many = append(many, transaction(t, 50, 1_000+i))
	}
	forged := transaction(t, 50, 2)
	forged[len(forged)-1] ^= 1
	header, _ := certified(t, 30, 1, 0, 1, 2)
	_, other := certified(t, 31, 1, 0, 1, 2)
	foreign := new(ledgerv1.Header)
	if err := proto.Unmarshal(header, foreign); err != nil {
		t.Fatal(err)
	}
	foreign.ChainId = "other"
	garbage := func(n int) []byte { return bytes.Repeat([]byte{0xff, byte(n)}, 20) }
	return map[string]struct {
		topic     string
		data      func(n int) []byte
		edit      func(*pb.Message)
		penalised bool
	}{
		"garbage presence":               {PresenceTopic, garbage, nil, true},
		"garbage transactions":           {TransactionsTopic, garbage, nil, true},
		"garbage block":                  {AnnounceTopic, garbage, nil, true},
		"nothing":                        {TransactionsTopic, func(int) []byte { return nil }, nil, true},
		"oversized presence":             {PresenceTopic, func(n int) []byte { return make([]byte, maxPresence+n) }, nil, true},
		"presence of another peer":       {PresenceTopic, func(int) []byte { return encoded(t, presenceOf(1, time.Now())) }, nil, true},
		"presence without a key":         {PresenceTopic, presence(func(p *ledgerv1.Presence) { p.Key = nil }), nil, true},
		"control character in presence":  {PresenceTopic, presence(func(p *ledgerv1.Presence) { p.Node = "a\a" }), nil, true},
		"invalid address in presence":    {PresenceTopic, presence(func(p *ledgerv1.Presence) { p.Addresses = []string{"here"} }), nil, true},
		"too many transactions":          {TransactionsTopic, is(batchOf(many...)), nil, true},
		"duplicate transaction":          {TransactionsTopic, is(batchOf(many[0], many[0])), nil, true},
		"forged transaction":             {TransactionsTopic, is(batchOf(many[0], forged)), nil, true},
		"oversized transaction":          {TransactionsTopic, is(batchOf(make([]byte, maxTransaction+1))), nil, true},
		"unsigned message":               {TransactionsTopic, is(batchOf(many[1])), func(m *pb.Message) { m.Signature = nil }, true},
		"forged author":                  {TransactionsTopic, is(batchOf(many[2])), func(m *pb.Message) { m.From = []byte(mustPeer(t, 1)) }, true},
		"message modified in transit":    {TransactionsTopic, is(batchOf(many[3])), func(m *pb.Message) { m.Data = encoded(t, batchOf(many[4])) }, true},
		"block with too few signatures":  {AnnounceTopic, block(20, 1, 0, 1), nil, true},
		"block signed by non-validators": {AnnounceTopic, block(21, 1, 60, 61, 62, 63), nil, true},
		"certificate of another block":   {AnnounceTopic, is(announceOf(header, other)), nil, true},
		"block of another chain":         {AnnounceTopic, is(announceOf(encoded(t, foreign), other)), nil, true},
		"presence from yesterday":        {PresenceTopic, presence(func(p *ledgerv1.Presence) { p.AtUs -= 86_400_000_000 }), nil, false},
		"presence from tomorrow":         {PresenceTopic, presence(func(p *ledgerv1.Presence) { p.AtUs += 86_400_000_000 }), nil, false},
		"block of another validator set": {AnnounceTopic, block(22, 2, 0, 1, 2), nil, false},
		"old block":                      {AnnounceTopic, block(3, 1, 0, 1, 2), nil, false},
		"expired transaction":            {TransactionsTopic, is(batchOf(expired(t))), nil, false},
	}
}

func mustPeer(t *testing.T, n int) string {
	id, err := PeerOf(public(keyOf(n)))
	if err != nil {
		t.Fatal(err)
	}
	return string(id)
}

func expired(t *testing.T) []byte { return transaction(t, 59, 0) }

// TestInvalidMessages sends each invalid message from a separate rogue peer. None may be delivered,
// and only the senders of provably invalid messages may lose score.
func TestInvalidMessages(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	old := expired(t)
	victim := open(t, 0, func(c *Config) {
		check := c.Ports.CheckTransaction
		c.Ports.CheckTransaction = func(tx []byte) error {
			if bytes.Equal(tx, old) {
				return fmt.Errorf("expired: %w", ErrNotNow)
			}
			return check(tx)
		}
	})
	victim.fakeChain.mu.Lock()
	victim.height = 20
	victim.fakeChain.mu.Unlock()
	rogues := map[string]*rogue{}
	n := 100
	var rejected, ignored int64
	all := invalidMessages(t)
	for name, w := range all {
		n++
		r := newRogue(t, n, victim.Mesh)
		rogues[name] = r
		if w.edit == nil {
			w.edit = func(*pb.Message) {}
		}
		r.publish(w.topic, w.data(n), w.edit)
		if w.penalised {
			rejected++
		} else {
			ignored++
		}
	}
	sum := func(f func(TopicStatus) int64) (n int64) {
		for _, s := range victim.Status().Topics {
			n += f(s)
		}
		return n
	}
	eventually(t, "all messages are rejected or ignored", func() bool {
		return sum(func(s TopicStatus) int64 { return s.Rejected }) == rejected && sum(func(s TopicStatus) int64 { return s.Ignored }) == ignored
	})
	for name, w := range all {
		if w.penalised {
			eventually(t, name+" lowers the score", func() bool { return victim.gossip.score(rogues[name].h.ID()) < 0 })
			continue
		}
		if s := victim.gossip.score(rogues[name].h.ID()); s < 0 {
			t.Errorf("%s lowered the score to %v", name, s)
		}
	}
	if txs, blocks, alive := victim.transactions(), victim.blocks(), victim.Orchestrators(); len(txs)+len(blocks)+len(alive) != 0 {
		t.Errorf("%d transactions, %d blocks and %d orchestrators arrived", len(txs), len(blocks), len(alive))
	}
	repeated := rogues["garbage block"]
	for i := range 12 {
		repeated.publish(AnnounceTopic, []byte{0xff, 0xff, byte(i)})
	}
	eventually(t, "the repeat offender is graylisted", func() bool { return victim.gossip.score(repeated.h.ID()) < graylistThreshold })
	repeated.publish(TransactionsTopic, encoded(t, batchOf(transaction(t, 50, 3))))
	rogues["old block"].publish(TransactionsTopic, encoded(t, batchOf(transaction(t, 50, 4))))
	eventually(t, "another peer's transaction arrives", func() bool { return len(victim.transactions()) > 0 })
	if got := victim.transactions(); !bytes.Equal(got[0], transaction(t, 50, 4)) {
		t.Error("a message from a graylisted peer was delivered")
	}
}

// TestReplays resends valid messages: from the same peer, from another peer, with a different
// encoding, and out of order.
func TestReplays(t *testing.T) {
	victim := open(t, 0)
	a, b := newRogue(t, 101, victim.Mesh), newRogue(t, 102, victim.Mesh)
	tx, next := transaction(t, 50, 1), transaction(t, 50, 2)
	header, cert := certified(t, 5, 1, 0, 1, 2)
	_, more := certified(t, 5, 1, 0, 1, 2, 3)
	p := presenceOf(101, time.Now())
	p.Sequence = 7
	latest := a.message(PresenceTopic, encoded(t, p))
	p.Sequence = 6
	before := a.message(PresenceTopic, encoded(t, p))
	for _, m := range []*pb.Message{
		a.message(TransactionsTopic, encoded(t, batchOf(tx))), a.message(AnnounceTopic, encoded(t, announceOf(header, cert))), latest,
	} {
		a.mustWrite(&pb.RPC{Publish: []*pb.Message{m}})
	}
	eventually(t, "one message of each topic", func() bool {
		return len(victim.transactions()) == 1 && len(victim.blocks()) == 1 && len(victim.Orchestrators()) == 1
	})
	for _, r := range []*rogue{a, b} {
		r.mustWrite(&pb.RPC{Publish: []*pb.Message{latest, before}})
		r.publish(TransactionsTopic, encoded(t, batchOf(tx)))
		r.publish(TransactionsTopic, append(encoded(t, batchOf(tx)), 0x98, 0x06, 0x01)) // an unknown field
		r.publish(AnnounceTopic, encoded(t, announceOf(header, cert)))
		r.publish(AnnounceTopic, encoded(t, announceOf(header, more)))
	}
	b.publish(TransactionsTopic, encoded(t, batchOf(tx, next)))
	eventually(t, "the new transaction", func() bool { return len(victim.transactions()) == 2 })
	if txs := victim.transactions(); !bytes.Equal(txs[1], next) {
		t.Error("an old transaction was delivered again")
	}
	if n := len(victim.blocks()); n != 1 {
		t.Errorf("%d blocks", n)
	}
	if o := victim.Orchestrators(); o[0].Sequence != 7 {
		t.Errorf("presence fell back to %d", o[0].Sequence)
	}
	for _, s := range victim.Status().Topics {
		if s.Rejected > 0 {
			t.Errorf("replayed messages were rejected instead of ignored: %+v", s)
		}
	}
}

// TestOversizedMessage sends a message above the size limit. The stream is reset and the
// orchestrator keeps working.
func TestOversizedMessage(t *testing.T) {
	victim := open(t, 0, func(c *Config) { c.MaxMessage = 256 << 10 })
	r, other := newRogue(t, 101, victim.Mesh), newRogue(t, 102, victim.Mesh)
	oversized := &pb.RPC{Publish: []*pb.Message{r.message(TransactionsTopic, make([]byte, 300<<10))}}
	eventually(t, "the stream is reset", func() bool { return r.write(oversized) != nil })
	other.publish(TransactionsTopic, encoded(t, batchOf(transaction(t, 50, 1))))
	eventually(t, "another peer's transaction arrives", func() bool { return len(victim.transactions()) == 1 })
}

// TestFlood has one peer send valid messages continuously. Other peers' messages must still arrive,
// and messages beyond the flooder's rate limit are dropped without validation.
func TestFlood(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var checked atomic.Int64
	victim := open(t, 0, func(c *Config) {
		c.MessagesPerSecond, c.Checks = 25, 1 // The limit is low so that a slow machine can exceed it.
		check := c.Ports.CheckTransaction
		c.Ports.CheckTransaction = func(tx []byte) error {
			checked.Add(1)
			return check(tx)
		}
	})
	flooder, honest := newRogue(t, 101, victim.Mesh), newRogue(t, 102, victim.Mesh)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		i := 0
		for ctx.Err() == nil {
			var rpc pb.RPC
			for range 50 {
				i++
				rpc.Publish = append(rpc.Publish, flooder.message(TransactionsTopic, encoded(t, batchOf(transaction(t, 51, i)))))
			}
			if err := flooder.write(&rpc); err != nil {
				done <- err
				return
			}
		}
		done <- nil
	}()
	eventually(t, "the flood is rate-limited", func() bool { return victim.Status().Cut > 500 })
	from := map[string]bool{}
	for i := range 40 {
		tx := transaction(t, 52, i)
		from[string(tx)] = true
		honest.publish(TransactionsTopic, encoded(t, batchOf(tx)))
	}
	eventually(t, "all honest transactions", func() bool {
		n := 0
		for _, tx := range victim.transactions() {
			if from[string(tx)] {
				n++
			}
		}
		return n == 40
	})
	stop()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if s := victim.gossip.score(honest.h.ID()); s < 0 {
		t.Errorf("the honest peer has score %v", s)
	}
}

// TestPanicInACheck checks that a panicking check drops the message without penalising its sender.
func TestPanicInACheck(t *testing.T) {
	bad := transaction(t, 50, 1)
	victim := open(t, 0, func(c *Config) {
		c.Ports.CheckTransaction = func(tx []byte) error {
			if bytes.Equal(tx, bad) {
				panic("unexpected input")
			}
			return nil
		}
	})
	r := newRogue(t, 101, victim.Mesh)
	r.publish(TransactionsTopic, encoded(t, batchOf(bad)))
	r.publish(TransactionsTopic, encoded(t, batchOf(transaction(t, 50, 2))))
	eventually(t, "the next message", func() bool { return len(victim.transactions()) == 1 })
	eventually(t, "the dropped message is counted", func() bool { // Messages are validated concurrently.
		return victim.Status().Topics[1].Ignored == 1
	})
	if s := victim.Status().Topics[1]; s.Rejected != 0 {
		t.Errorf("%+v", s)
	}
}

// TestInvalidLocalMessagesAreRefused checks that publishing an invalid message fails with an error
// that gives the reason.
func TestInvalidLocalMessagesAreRefused(t *testing.T) {
	m := open(t, 0)
	forged := transaction(t, 50, 2)
	forged[len(forged)-1] ^= 1
	if err := m.Submit(forged); err == nil || errors.Is(err, ErrMalformed) {
		t.Errorf("forged: %v", err)
	}
	if err := m.Submit([]byte{1}); !errors.Is(err, ErrMalformed) {
		t.Errorf("garbage: %v", err)
	}
	if err := m.Submit(make([]byte, maxTransaction+1)); !errors.Is(err, ErrTooLarge) {
		t.Errorf("oversized: %v", err)
	}
	header, cert := certified(t, 4, 1, 0, 1)
	if err := m.PublishAnnounce(context.Background(), header, cert); !errors.Is(err, ErrMalformed) {
		t.Errorf("block with too few signatures: %v", err)
	}
	header, cert = certified(t, 4, 9, 0, 1, 2)
	if err := m.PublishAnnounce(context.Background(), header, cert); !errors.Is(err, ErrNotNow) {
		t.Errorf("block of another validator set: %v", err)
	}
	bare := open(t, 1, func(c *Config) { c.Ports = Ports{} })
	if err := errors.Join(bare.Submit(forged), nil); !errors.Is(err, ErrOff) {
		t.Errorf("no ledger: %v", err)
	}
	if err := bare.PublishAnnounce(context.Background(), header, cert); !errors.Is(err, ErrOff) {
		t.Errorf("no ledger: %v", err)
	}
}
