package settlement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestPays(t *testing.T) {
	for _, ahead := range []bool{false, true} {
		sc := newScene(t, 10_000_000, func(c *Config) { c.Ahead = ahead }, nil)
		for n := range 5 {
			sc.job(fmt.Sprint("j", n), quorum, 2, 0)
		}
		sc.finish()
		sc.expectPayments(1)
		poor, _ := sc.chain.State().Account(pub(3))
		rich, _ := sc.chain.State().Account(pub(2))
		if poor.Balance != 5*1_960 || rich.Balance <= 5*3_900 {
			t.Errorf("ahead %t: paid %d and %d", ahead, poor.Balance, rich.Balance)
		}
		st := sc.s.Status()
		if st.Paid != 5 || st.Refused != 0 || st.Unpaid != 0 || st.Open != 0 || st.LastRefusal != nil || st.Behind != 0 || st.Height != sc.chain.State().Height() {
			t.Errorf("ahead %t: %+v", ahead, st)
		}
		if e := sc.chain.State().Supply().Escrows; e != 0 {
			t.Errorf("ahead %t: %d remains in escrow", ahead, e)
		}
	}
}

// TestRestartAnywhere restarts after every record of the log.
func TestRestartAnywhere(t *testing.T) {
	sc := newScene(t, 10_000_000, func(c *Config) { c.Ahead = true }, nil)
	sc.job("a", quorum, 2, 1)
	sc.job("b", referee, 3, 1)
	for range 30 {
		sc.applyLog(1)
		must(t, sc.s.Close())
		sc.start()
	}
	sc.finish()
	sc.expectPayments(1)
}

func TestSlashesOnlyWhenRefereeConfirms(t *testing.T) {
	answers := map[string]func() ([32]byte, error){
		"confirmed": func() ([32]byte, error) { return checksum(honest), nil },
		"denied":    func() ([32]byte, error) { return checksum(wrongFuel), nil },
		"failing":   func() ([32]byte, error) { return [32]byte{}, errors.New("no such module") },
	}
	var asked []string
	sc := newScene(t, 10_000_000, func(c *Config) {
		c.Referee = func(_ context.Context, job string) ([32]byte, error) {
			asked = append(asked, job)
			return answers[job]()
		}
	}, nil)
	for _, job := range []string{"failing", "confirmed", "denied"} {
		sc.job(job, quorum, 4, 1)
	}
	sc.finish()
	if len(sc.chain.slashed) != 0 || sc.s.Status().Doubts != 3 {
		t.Fatalf("slashed %v before the referee confirmed; %d slashes are pending", sc.chain.slashed, sc.s.Status().Doubts)
	}
	tries := map[string]int{}
	for range 20 {
		if sc.s.askReferee(t.Context(), tries) == nothingPending {
			break
		}
	}
	sc.finish()
	sc.expectPayments(1)
	if got := sc.chain.slashed; len(got) != 1 || got[paymentKey(pub(0), "confirmed")] != 1 {
		t.Errorf("slashed %v", got)
	}
	if fmt.Sprint(asked) != "[failing failing failing confirmed denied]" || sc.s.Status().Doubts != 0 || len(tries) != 0 {
		t.Errorf("asked about %v, %d doubts, tries %v", asked, sc.s.Status().Doubts, tries)
	}
}

func TestRefereeWithoutBudget(t *testing.T) {
	sc := newScene(t, 10_000_000, func(c *Config) {
		c.Referee = func(context.Context, string) ([32]byte, error) { return [32]byte{}, fmt.Errorf("%w: today", ErrBudget) }
	}, nil)
	sc.job("j", quorum, 4, 1)
	sc.finish()
	tries := map[string]int{}
	for range 20 {
		if sc.s.askReferee(t.Context(), tries) != retryLater {
			t.Fatal("answered")
		}
	}
	if sc.s.Status().Doubts != 1 {
		t.Error("a pending slash was dropped because the referee had no budget")
	}
}

func TestQuorumSlashes(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, func(p *ledgerv1.Params) { p.SlashOnQuorum = true })
	sc.job("j", quorum, 4, 1)
	sc.finish()
	if sc.chain.slashed[paymentKey(pub(0), "j")] != 1 || sc.s.Status().Doubts != 0 {
		t.Errorf("slashed %v", sc.chain.slashed)
	}
}

func TestDeadLetterEscrowIsRefunded(t *testing.T) {
	sc := newScene(t, 10_000_000, func(c *Config) { c.Ahead = true }, nil)
	sc.write("job-d", submitted("d"))
	sc.applyLog(99)
	sc.step()
	if sc.chain.State().Escrow(pub(0), "d") == nil {
		t.Fatal("no escrow was opened in advance")
	}
	sc.write("job-d", &eventv1.JobDeadLettered{Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM})
	sc.finish()
	for range 5 {
		sc.chain.block()
	}
	if sc.chain.State().Supply().Escrows != 0 {
		t.Error("the dead letter's escrow was not refunded")
	}
}

func TestNoMoney(t *testing.T) {
	for _, ahead := range []bool{false, true} {
		sc := newScene(t, 50, func(c *Config) { c.Ahead = ahead }, nil)
		for n := range 3 {
			sc.job(fmt.Sprint("j", n), quorum, 2, 0)
		}
		for range 40 {
			sc.applyLog(99)
			sc.step()
		}
		sc.expectPayments(0)
		st := sc.s.Status()
		if st.Poor == nil || st.Poor.Needed == 0 || st.Refused != 0 {
			t.Fatalf("ahead %t: %+v", ahead, st)
		}
		if n := sc.chain.codes[ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE]; n > 5 {
			t.Errorf("ahead %t: %d transactions failed for lack of funds", ahead, n)
		}
		sc.fund(0, 9_000_000)
		sc.finish()
		sc.expectPayments(1)
		if sc.s.Status().Poor != nil {
			t.Errorf("ahead %t: the status still reports a shortfall", ahead)
		}
	}
}

// TestInFlightFundsAreReserved checks that the sender reserves funds for in-flight transactions, so
// that none fails when funds are short.
func TestInFlightFundsAreReserved(t *testing.T) {
	sc := newScene(t, 1_200_000, nil, nil) // This covers about 150 escrows at once; their surplus is returned.
	for n := range 200 {
		sc.job(fmt.Sprint("j", n), quorum, 2, 0)
	}
	sc.applyLog(1 << 20)
	sc.sendOnce()
	if st := sc.s.Status(); st.Sent != 7 || len(sc.chain.pool) >= 7 {
		t.Fatalf("%d sealed, %d submitted", st.Sent, len(sc.chain.pool))
	}
	for range 3 {
		sc.step()
	}
	if n := sc.chain.codes[ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE]; n > 0 {
		t.Errorf("%d transactions failed for lack of funds", n)
	}
	sc.fund(0, 9_000_000)
	sc.finish()
	sc.expectPayments(1)
}

func TestLostTransactionIsResubmitted(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	sc.chain.drop = func(ledger.Hash) bool { return sc.chain.submits <= 3 }
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	sc.sendOnce()
	for range 60 { // two minutes without a block
		sc.sendOnce()
	}
	if n := sc.chain.submits; n < 4 || n > 7 {
		t.Fatalf("submitted %d times in two minutes", n)
	}
	sc.finish()
	sc.expectPayments(1)
	if sc.s.Status().Resubmits < 3 {
		t.Errorf("%+v", sc.s.Status())
	}
}

func TestNodeRefuses(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	busy := errors.New("too many transactions wait")
	sc.chain.deny = busy
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	for range 20 {
		sc.sendOnce()
	}
	if st := sc.s.Status(); !errors.Is(st.Err, busy) || st.Sent != 1 {
		t.Fatalf("%+v", st)
	}
	sc.chain.deny = nil
	for range 30 {
		sc.sendOnce()
	}
	sc.finish()
	sc.expectPayments(1)
	if st := sc.s.Status(); st.Err != nil {
		t.Errorf("%+v", st)
	}
}

// TestBadAttestation checks that an invalid signature prevents only the payment of its own job.
func TestBadAttestation(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	sc.job("good", quorum, 2, 0)
	sc.write("job-bad", submitted("bad"))
	verdict := &eventv1.TaskVerified{Fuel: honest, Basis: quorum, Agreeing: []uint32{0, 1}}
	sum := checksum(honest)
	verdict.Checksum = sum[:]
	for n := range uint32(2) {
		facts := worked("bad", n, int(n)+2, honest)
		facts[1].(*eventv1.ResultReturned).Attestation[5] ^= 1
		sc.write(fmt.Sprintf("assignment-bad-%d", n), facts...)
	}
	sc.write("job-bad", verdict)
	sc.finish()
	sc.expectPayments(1)
	st := sc.s.Status()
	if sc.chain.paid[paymentKey(pub(0), "bad")] != 0 || st.Refused != 1 || st.LastRefusal == nil || st.LastRefusal.Job != "bad" ||
		st.LastRefusal.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_BAD_EVIDENCE {
		t.Errorf("%v, %+v, %+v", sc.chain.paid, st, st.LastRefusal)
	}
}

func TestStaleBlocks(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	sc.sendOnce()
	before := sc.storage.file // The transaction is in flight in this copy.
	sc.chain.block()
	sc.follow()
	for _, b := range sc.chain.blocks { // Apply the blocks a second time.
		sc.s.applyBlock(b)
	}
	if st := sc.s.Status(); st.Paid != 1 || st.Sent != 0 {
		t.Fatalf("%+v", st)
	}
	for range 3 {
		sc.chain.block()
	}
	sc.storage.file = before // Restart with a state file that is older than the blocks.
	sc.start()
	sc.follow()
	if st := sc.s.Status(); st.Paid != 1 || st.Sent != 0 || st.Height != sc.chain.State().Height() {
		t.Fatalf("%+v", st)
	}
	sc.finish()
	sc.expectPayments(1)
}

// TestSkippedBlocks checks a payment whose block was skipped by a snapshot.
func TestSkippedBlocks(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	sc.sendOnce()
	again := sc.chain.pool
	for range 5 {
		sc.chain.block()
	}
	sc.chain.low = sc.chain.State().Height()
	sc.chain.blocks[sc.chain.low-1].Receipts = nil
	sc.follow()
	if st := sc.s.Status(); st.Paid != 0 || st.Sent != 0 || st.Waiting != 1 || st.Height != 5 || len(sc.s.inFlight) != 0 {
		t.Fatalf("%+v, %d in flight", st, len(sc.s.inFlight))
	}
	sc.chain.pool = again // A third party replays the transaction, which has no effect.
	sc.finish()
	sc.expectPayments(1)
	if st := sc.s.Status(); st.Paid != 1 || st.Refused != 0 || sc.chain.codes[ledgerv1.ReceiptCode_RECEIPT_CODE_ALREADY_SETTLED] != 0 {
		t.Errorf("%+v, %v", st, sc.chain.codes)
	}
}

// TestPaymentOvertakenByAnEarlierOne loses the state file while a payment waits for its block.
func TestPaymentOvertakenByAnEarlierOne(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	sc.sendOnce()
	earlier := sc.chain.pool
	sc.chain.pool = nil
	sc.job("k", quorum, 2, 0) // The next transaction differs, and is therefore no mere replay.
	sc.chain.block()
	sc.storage.file = nil
	sc.start()
	sc.follow()
	sc.applyLog(99)
	sc.sendOnce()
	sc.chain.pool = append(earlier, sc.chain.pool...)
	sc.finish()
	sc.expectPayments(1)
	rejected := sc.chain.codes[ledgerv1.ReceiptCode_RECEIPT_CODE_ALREADY_SETTLED]
	if st := sc.s.Status(); st.Paid != 2 || st.Refused != 0 || rejected != 1 {
		t.Errorf("%+v, %v", st, sc.chain.codes)
	}
}

// TestSnapshotBlock checks a payment in the snapshot's own block, whose receipts are unavailable.
func TestSnapshotBlock(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	sc.sendOnce()
	sc.chain.block()
	sc.chain.blocks[0].Receipts = nil
	sc.chain.blocks[0].Block.Block.Transactions = [][]byte{{1}}
	sc.follow()
	if st := sc.s.Status(); st.Sent != 0 || st.Waiting != 1 {
		t.Fatalf("%+v", st)
	}
	sc.finish()
	sc.expectPayments(1)
}

func TestForgotten(t *testing.T) {
	few := func(p *ledgerv1.Params) { p.EvidenceBlocks, p.UnbondingBlocks, p.CorrelationBlocks = 30, 60, 30 }
	sc := newScene(t, 10_000_000, nil, few)
	sc.job("j", quorum, 2, 0)
	sc.finish()
	for range 31 {
		sc.chain.block()
	}
	if _, err := open(t.Context(), sc.conf, sc.storage, sc.now, nil); !errors.Is(err, ErrForgotten) {
		t.Fatalf("%v", err)
	}
	sc.chain.low = sc.chain.State().Height()
	if err := sc.tryFollow(); !errors.Is(err, ErrForgotten) {
		t.Fatalf("following the chain after a snapshot: %v", err)
	}
	sc.storage.file, sc.clock = nil, time.Now() // The operator removes the file.
	sc.start()
	sc.job("new", quorum, 2, 0)
	sc.finish()
	sc.expectPayments(1)
	if n := sc.s.Status().Passed; n != 6 {
		t.Errorf("%d records were skipped, want 6", n)
	}
	if sc.chain.paid[paymentKey(pub(0), "j")] != 1 {
		t.Errorf("the job whose settlement record expired was paid %d times, want 1", sc.chain.paid[paymentKey(pub(0), "j")])
	}
}

// TestLostStateFilePaysEachJobOnce checks that, after the state file is lost, unpaid jobs are paid
// and jobs that the ledger still records are not paid again.
func TestLostStateFilePaysEachJobOnce(t *testing.T) {
	sc := newScene(t, 10_000_000, func(c *Config) { c.Ahead = true }, nil)
	sc.job("paid", quorum, 2, 0)
	sc.finish()
	sc.job("unpaid", quorum, 2, 0)
	sc.storage.file = nil
	sc.start()
	if sc.s.Position() != 0 {
		t.Fatalf("position is %d, want 0", sc.s.Position())
	}
	sc.finish()
	sc.expectPayments(1)
	if st := sc.s.Status(); st.Passed != 0 || st.Paid != 2 || st.Refused != 0 || sc.chain.State().Supply().Escrows != 0 {
		t.Errorf("%+v, %d locked", st, sc.chain.State().Supply().Escrows)
	}
}

func TestSince(t *testing.T) {
	sc := newScene(t, 10_000_000, func(c *Config) { c.Since = time.Now().Add(time.Hour) }, nil)
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	sc.step()
	sc.expectPayments(0)
	if st := sc.s.Status(); st.Passed != 6 || st.Waiting != 0 {
		t.Errorf("%+v", st)
	}
}

func TestReset(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	sc.job("j", quorum, 2, 0)
	sc.applyLog(99)
	at := sc.s.Position()
	if err := sc.s.Reset(t.Context()); !errors.Is(err, ErrRebuild) || sc.s.Position() != at {
		t.Errorf("%v, at %d", err, sc.s.Position())
	}
}

func TestTwoOrchestrators(t *testing.T) {
	sc := newScene(t, 10_000_000, nil, nil)
	conf := sc.conf
	conf.Key = keys[1]
	other := &scene{t: t, log: sc.log, chain: sc.chain, storage: &memStorage{}, clock: sc.clock, conf: conf}
	other.start()
	for n := range 40 {
		sc.job(fmt.Sprint("j", n), quorum, 2, 0) // Both orchestrators have decided the same jobs, and both pay.
	}
	for range 10 {
		sc.applyLog(60)
		other.applyLog(99)
		sc.sendOnce()
		other.sendOnce()
		sc.chain.block()
		sc.follow()
		other.follow()
	}
	sc.expectPayments(1)
	for _, j := range sc.jobs {
		if n := sc.chain.paid[paymentKey(pub(1), j)]; n != 1 {
			t.Fatalf("the other paid %s %d times", j, n)
		}
	}
	if a, b := sc.s.Status(), other.s.Status(); a.Paid != 40 || b.Paid != 40 || a.Refused+b.Refused != 0 {
		t.Errorf("%+v, %+v", a, b)
	}
}

func TestConfig(t *testing.T) {
	good := newScene(t, 1, nil, nil).conf
	for name, corrupt := range map[string]func(*Config){
		"no key": func(c *Config) { c.Key = nil }, "no ledger": func(c *Config) { c.Ledger = nil }, "no log": func(c *Config) { c.Log = nil },
		"no file": func(c *Config) { c.File = "" }, "share": func(c *Config) { c.Share = 1.5 }, "time": func(c *Config) { c.Linger = -1 },
		"life": func(c *Config) { c.Life = 21 }, "short life": func(c *Config) { c.Life = 1 },
	} {
		c := good
		corrupt(&c)
		if c.File != "" {
			c.File = t.TempDir() + "/book"
		}
		if _, err := Open(t.Context(), c); !errors.Is(err, ErrConfig) {
			t.Errorf("%s: %v", name, err)
		}
	}
	good.File = t.TempDir() + "/below/book"
	s, err := Open(t.Context(), good)
	if err != nil {
		t.Fatal(err)
	}
	if s.Name() != "settlement" || !slices.Equal(s.Filter().Types, append(slices.Clone(settle.Types), events.GapType)) {
		t.Error("unexpected projection name or filter")
	}
}
