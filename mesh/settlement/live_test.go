package settlement

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/chain/chaintest"
	"github.com/shardy-network/orchestrator/projections"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestMain(m *testing.M) { soaktest.MainWithLeakCheck(m) }

// orderer commits submitted transactions to a real chain, like the consensus engine of a single
// validator.
type orderer struct {
	t     testing.TB
	chain *chain.Chain
	maker *chaintest.Maker // provides the validator's keys

	mu   sync.Mutex
	pool [][]byte
}

func (o *orderer) Submit(_ context.Context, tx []byte) (ledger.Hash, error) {
	c, err := o.chain.Check(tx)
	if err != nil {
		return ledger.Hash{}, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.pool = append(o.pool, tx)
	return c.ID(), nil
}

// order commits the pending transactions periodically until ctx is done.
func (o *orderer) order(ctx context.Context) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		o.commit()
	}
}

// commit commits the pending transactions, and reports whether it has made a block.
func (o *orderer) commit() bool {
	o.mu.Lock()
	txs := o.pool
	o.pool = nil
	o.mu.Unlock()
	if len(txs) == 0 {
		return false
	}
	set := o.chain.Validators()
	at := chain.Place{Height: o.chain.Height() + 1, Proposer: chaintest.Public(o.maker.Validators[0]), ValidatorsVersion: set.Version}
	header, err := o.chain.Propose(at, txs, time.Now())
	if err == nil {
		err = o.chain.Commit(&ledgerv1.Block{Header: header, Transactions: txs}, o.maker.Certify(header))
	}
	if err != nil {
		o.t.Error(err)
	}
	return err == nil
}

// TestLive runs settlement end to end with a log and a chain on disk, a projection runner and
// restarts.
func TestLive(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	dir := t.TempDir()
	log, err := pebblelog.Open(filepath.Join(dir, "log"), pebblelog.Options{Logger: quiet})
	must(t, err)
	defer log.Close()
	maker := chaintest.New(t, 1, 1)
	c, err := chain.Open(chain.Config{Dir: filepath.Join(dir, "chain"), Genesis: maker.Genesis})
	must(t, err)
	defer c.Close()
	o := &orderer{t: t, chain: c, maker: maker}
	conf := Config{
		Key: maker.Validators[0], Ledger: On(c, o), Log: log, File: filepath.Join(dir, "settlement", "book"), Share: 1,
		Linger: 20 * time.Millisecond, SaveEvery: 50 * time.Millisecond, AnchorEvery: 30 * time.Millisecond,
		Prices: settle.Schedule{PerMegafuel: 1_000}, Logger: quiet,
		Checkpoint: growing(maker.Validators[0]), Hold: func(size uint64, root [32]byte) error {
			if root != [32]byte{byte(size)} {
				return errors.New("another root")
			}
			return nil
		},
		Referee: func(context.Context, string) ([32]byte, error) { return checksum(honest), nil },
	}
	const rounds, jobs = 3, 50
	for round := range rounds {
		s, err := Open(t.Context(), conf)
		must(t, err)
		runner, err := projections.NewRunner(log, projections.Options{Logger: quiet}, s)
		must(t, err)
		ctx, stop := context.WithCancel(t.Context())
		var all sync.WaitGroup
		all.Go(func() { o.order(ctx) })
		all.Go(func() {
			if err := s.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		all.Go(func() {
			if err := runner.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		for n := range jobs {
			sc := &scene{t: t, cmds: uint64(1+round*jobs+n) * 1000}
			sc.writeJobTo(log, fmt.Sprintf("j-%d-%d", round, n), 2+n%3, n%2)
		}
		want := uint64((round + 1) * jobs)
		await(t, func() bool {
			st := s.Status()
			return st.Paid == want && st.Doubts == 0 && st.Waiting+st.Sent == 0 && st.Anchored > uint64(round) || round < rounds-1 && st.Paid+20 > want
		}, func() any { return s.Status() })
		stop()
		all.Wait()
		if round == 1 {
			must(t, s.Close()) // The other rounds end without Close, as in a crash.
		}
		if st := s.Status(); st.Refused != 0 || st.Failed != nil {
			t.Fatalf("%+v %+v", st, st.LastRefusal)
		}
	}
	slashed := 0
	for n := range 14 {
		a, _ := c.State().Account(pub(n + 2))
		slashed += int(a.Contradicted)
	}
	want := 0
	for n := range jobs {
		if n%2 == 1 && n%3 > 0 { // One wrong worker against three or four correct ones is slashed.
			want += rounds
		}
	}
	if slashed != want {
		t.Errorf("%d workers were slashed, want %d", slashed, want)
	}
}

// writeJobTo appends the events of a complete job to log.
func (sc *scene) writeJobTo(log events.Log, id string, good, bad int) {
	own := memlog.New()
	defer own.Close()
	sc.log = own
	sc.job(id, quorum, good, bad)
	for r, err := range own.ReadAll(context.Background(), 0, events.Filter{}) {
		must(sc.t, err)
		_, err = log.Append(context.Background(), r.Stream, events.Any, r.Draft)
		must(sc.t, err)
	}
}

func await(t *testing.T, done func() bool, what func() any) {
	t.Helper()
	deadline := time.Now().Add(2 * time.Minute) // generous, for a busy machine
	for !done() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out: %+v", what())
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// growing returns a Checkpoint function for a log that grows with each call.
func growing(key ed25519.PrivateKey) func() ([]byte, error) {
	size := int64(0)
	return func() ([]byte, error) {
		size++
		return head(key, size, byte(size)), nil
	}
}

func head(key ed25519.PrivateKey, size int64, root byte) []byte {
	h := checkpoint.Head{Origin: checkpoint.Origin(key.Public().(ed25519.PublicKey)), Size: size, Root: [32]byte{root}}
	signed, err := checkpoint.Sign(h, key)
	if err != nil {
		panic(err)
	}
	return signed
}

func TestAnchors(t *testing.T) {
	newest, asked := head(keys[0], 5, 1), 0
	var history error // the result of Hold
	sc := newScene(t, 10_000_000, func(c *Config) {
		c.AnchorEvery = 10 * time.Second
		c.Checkpoint = func() ([]byte, error) { asked++; return newest, nil }
		c.Hold = func(size uint64, root [32]byte) error {
			if a := c.Ledger.State().Anchor(pub(0)); a.Size != size || !bytes.Equal(a.Root, root[:]) {
				t.Errorf("Hold was called with size %d and root %x, but the anchor is %v", size, root, a)
			}
			return history
		}
	}, nil)
	rounds := func() {
		for range 30 { // one minute of simulated time
			sc.step()
		}
	}
	transactions := func() int { return sc.chain.codes[ledgerv1.ReceiptCode_RECEIPT_CODE_OK] }
	rounds()
	if a := sc.chain.State().Anchor(pub(0)); a.GetSize() != 5 || transactions() != 1 || asked != 6 {
		t.Fatalf("%v in %d transactions, asked %d times", a, transactions(), asked)
	}
	newest = head(keys[0], 7, 1)
	rounds()
	if st := sc.s.Status(); st.Anchored != 7 || transactions() != 2 || st.Unanchored != nil {
		t.Fatalf("%+v in %d transactions", st, transactions())
	}

	// A restored log that has diverged from its anchor is never anchored, however long it grows.
	history = errors.New("another root")
	for _, size := range []int64{6, 7, 9, 9000} {
		newest = head(keys[0], size, 2)
		rounds()
		st := sc.s.Status()
		if st.Anchored != 7 || transactions() != 2 || !errors.Is(st.Unanchored, ErrAnchor) || !errors.Is(st.Unanchored, history) || st.Refused != 0 {
			t.Fatalf("%d records: %+v in %d transactions", size, st, transactions())
		}
	}
	history = nil
	for name, bad := range map[string][]byte{"another key": head(keys[1], 9, 1), "damaged": []byte("log\n1\n")} {
		newest = bad
		rounds()
		if st := sc.s.Status(); st.Anchored != 7 || transactions() != 2 || st.Unanchored == nil || st.Refused != 0 {
			t.Fatalf("%s: %+v in %d transactions", name, st, transactions())
		}
	}
	newest = nil
	rounds()
	newest = head(keys[0], 9, 3)
	sc.job("j", quorum, 2, 0)
	sc.finish()
	sc.expectPayments(1)
	rounds()
	if st := sc.s.Status(); st.Anchored != 9 || st.Unanchored != nil {
		t.Errorf("%+v", st)
	}
}

// TestBackpressureLeavesRecordsInLog checks that records stay in the log while transactions cannot
// be sent, and that other projections are not delayed.
func TestBackpressureLeavesRecordsInLog(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	sc := newScene(t, 1_000_000_000, nil, nil)
	sc.s.now = time.Now
	sc.s.pace = newPacer(1, time.Now, threadTime)
	sc.s.config.Linger = 10 * time.Millisecond
	const jobs = maxWaiting + 64*32 + 600
	fact := worked("j", 0, 2, honest)
	for n := range jobs {
		id := fmt.Sprint("j", n)
		sc.write("job-"+id, submitted(id))
		for slot := range uint32(2) { // The signatures are invalid, but nothing checks them before Submit.
			sc.write(fmt.Sprintf("assignment-%s-%d", id, slot), takenBy(fact, int(slot)+2)...)
		}
		sc.write("job-"+id, verdict())
	}
	other := &counter{}
	runner, err := projections.NewRunner(sc.log, projections.Options{Logger: quiet}, sc.s, other)
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer stop()
	sc.chain.deny = context.DeadlineExceeded
	all.Go(func() { must(t, runner.Run(ctx)) })
	all.Go(func() { must(t, sc.s.Run(ctx)) })
	end, err := sc.log.Head(ctx)
	must(t, err)
	must(t, runner.WaitFor(ctx, "counter", end))
	await(t, func() bool { st := sc.s.Status(); return st.Sent == settle.MaxSent && st.Waiting >= maxWaiting }, func() any { return sc.s.Status() })
	st := sc.s.Status()
	if st.Waiting > maxWaiting+1024 || st.Position >= end {
		t.Fatalf("%d operations are queued at position %d of %d", st.Waiting, st.Position, end)
	}
}

// TestBlockedApplyFailsWhenRunFails checks that an Apply that waits for capacity returns the error
// that ended Run.
func TestBlockedApplyFailsWhenRunFails(t *testing.T) {
	soaktest.SkipShort(t)
	few := func(p *ledgerv1.Params) { p.EvidenceBlocks, p.UnbondingBlocks, p.CorrelationBlocks = 30, 60, 30 }
	sc := newScene(t, 10_000_000, nil, few)
	facts := worked("j", 0, 2, honest)
	for n := range maxWaiting {
		id := fmt.Sprint("j", n)
		sc.write("job-"+id, submitted(id))
		for slot := range uint32(2) {
			sc.write(fmt.Sprintf("assignment-%s-%d", id, slot), takenBy(facts, int(slot)+2)...)
		}
		sc.write("job-"+id, verdict())
	}
	sc.applyLog(1 << 20)
	applied := make(chan error)
	go func() { applied <- sc.apply(1) }()
	for range 31 {
		sc.chain.block()
	}
	sc.chain.low = 31
	sc.chain.deny = context.DeadlineExceeded
	if err := sc.s.Run(t.Context()); !errors.Is(err, ErrForgotten) {
		t.Fatalf("Run returned %v, want ErrForgotten", err)
	}
	if err := <-applied; !errors.Is(err, ErrForgotten) {
		t.Errorf("the blocked Apply returned %v, want ErrForgotten", err)
	}
	if st := sc.s.Status(); !errors.Is(st.Failed, ErrForgotten) {
		t.Errorf("%+v", st)
	}
}

// counter is a second projection that only tracks its position.
type counter struct {
	mu sync.Mutex
	at events.Position
}

func (c *counter) Name() string          { return "counter" }
func (c *counter) Filter() events.Filter { return events.Filter{} }
func (c *counter) Position() events.Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.at
}

func (c *counter) Apply(_ context.Context, _ []events.Record, upTo events.Position) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at = upTo
	return nil
}

func (c *counter) Reset(context.Context) error { return nil }

// TestPacerLimitsCPUShare checks the ratio of work time to elapsed time.
func TestPacerLimitsCPUShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacer(0.2, time.Now, nil)
		begin := time.Now()
		var all sync.WaitGroup
		for range 2 {
			all.Go(func() {
				for range 100 {
					end := p.startWork()
					time.Sleep(7 * time.Millisecond) // simulated work
					end()
					p.throttle(t.Context())
				}
			})
		}
		all.Wait()
		took := time.Since(begin)
		if share := float64(p.total()) / float64(took); share > 0.21 || share < 0.17 {
			t.Errorf("worked %s of %s", p.total(), took)
		}
		end := p.startWork()
		time.Sleep(time.Hour) // Simulate a call that hangs.
		end()
		at := time.Now()
		p.throttle(t.Context())
		if d := time.Since(at); d > 10*time.Second {
			t.Errorf("throttled for %s, want at most 10s", d)
		}
	})
}

// TestSenderSleepsUntilNextDeadline checks that the sender does not poll while nothing is due.
func TestSenderSleepsUntilNextDeadline(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	if d := sc.s.sleepFor(); d != maxSleep {
		t.Errorf("sleeps %s with nothing to do", d)
	}
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	if d := sc.s.sleepFor(); d > sc.s.config.Linger || d < sc.s.config.Linger/2 {
		t.Errorf("sleeps %s with a queued operation", d)
	}
	sc.sendOnce()
	if d := sc.s.sleepFor(); d < 8*time.Second || d > 10*time.Second {
		t.Errorf("sleeps %s with a transaction in flight", d)
	}
	sc.chain.block()
	sc.follow()
	if d := sc.s.sleepFor(); d < 10*time.Second || d > 30*time.Second {
		t.Errorf("sleeps %s with unsaved state", d)
	}
	sc.clock = sc.clock.Add(time.Minute)
	writes := sc.storage.writes
	sc.s.sendOnce(t.Context())
	if sc.storage.writes != writes+1 || sc.s.sleepFor() != maxSleep {
		t.Errorf("%d writes, sleeps %s", sc.storage.writes-writes, sc.s.sleepFor())
	}
}

// TestThreadTime checks that the pacer counts CPU time but not time spent sleeping.
func TestThreadTime(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	p := newPacer(1, time.Now, threadTime)
	end := p.startWork()
	for from := p.spent(); p.spent()-from < 3*time.Millisecond; {
	}
	time.Sleep(500 * time.Millisecond)
	end()
	if d := p.total(); d < 3*time.Millisecond || runtime.GOOS == "linux" && d > 400*time.Millisecond {
		t.Errorf("counted %s", d)
	}
}
