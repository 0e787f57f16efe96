package ledger

import (
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	expired      = ledgerv1.ReceiptCode_RECEIPT_CODE_EXPIRED
	replayed     = ledgerv1.ReceiptCode_RECEIPT_CODE_REPLAYED
	noStake      = ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_STAKE
	inJail       = ledgerv1.ReceiptCode_RECEIPT_CODE_JAILED
	noEscrow     = ledgerv1.ReceiptCode_RECEIPT_CODE_NO_ESCROW
	twiceEscrow  = ledgerv1.ReceiptCode_RECEIPT_CODE_ESCROW_EXISTS
	twiceSettled = ledgerv1.ReceiptCode_RECEIPT_CODE_ALREADY_SETTLED
	oldEvidence  = ledgerv1.ReceiptCode_RECEIPT_CODE_OLD_EVIDENCE
	seenEvidence = ledgerv1.ReceiptCode_RECEIPT_CODE_EVIDENCE_SEEN
	notApproved  = ledgerv1.ReceiptCode_RECEIPT_CODE_NOT_APPROVED
	contradicts  = ledgerv1.ReceiptCode_RECEIPT_CODE_CONTRADICTS
)

// expectCode executes one transaction and checks its receipt code.
func expectCode(t *testing.T, w *world, want ledgerv1.ReceiptCode, sender int, actions ...*ledgerv1.Action) {
	t.Helper()
	if r := w.block(w.tx(sender, actions...))[0]; r.Code != want {
		t.Errorf("receipt is %v (%s), want %v", r.Code, r.Detail, want)
	}
}

func TestTransfer(t *testing.T) {
	w := newWorld(t, shortParams())
	w.must(client, transfer(unfunded, 400))
	expect(t, "client", w.account(client).Balance, 5_000_000-400-10)
	expect(t, "stranger", w.account(unfunded).Balance, 400)
	expect(t, "treasury", w.State.Supply().Treasury, 10)
	expectCode(t, w, insufficientBalance, unfunded, transfer(client, 391))
	expect(t, "balance after a failed transfer's fee", w.account(unfunded).Balance, 390)
	w.must(unfunded, transfer(unfunded, 380))
	expect(t, "balance after a transfer to self", w.account(unfunded).Balance, 380)
	expectCode(t, w, insufficientBalance, unfunded, transfer(client, 370), transfer(client, 1))
	expect(t, "balance after the second of two transfers failed", w.account(unfunded).Balance, 370)
	w.must(unfunded, transfer(client, 355))
	expectCode(t, w, insufficientBalance, unfunded, transfer(client, 1))
	expect(t, "balance after a partly paid fee", w.account(unfunded).Balance, 0)
	expectCode(t, w, insufficientBalance, 31, transfer(client, 1))
	if _, known := w.State.Account(pub(31)); known {
		t.Error("a failed transaction created an account for its sender")
	}
}

func TestStake(t *testing.T) {
	w := newWorld(t, shortParams())
	w.must(client, stakeSet(1_000))
	w.must(client, stakeSet(900)) // The stake is already higher.
	expect(t, "stake", w.account(client).Stake, 1_000)
	expectCode(t, w, insufficientBalance, client, stakeSet(1<<63))
	expectCode(t, w, noStake, client, unstake(1_001))
	w.must(client, unstake(400), unstake(100))
	at := w.State.Height()
	a := w.account(client)
	if len(a.Unbonding) != 1 || a.Unbonding[0].Amount != 500 || a.Unbonding[0].Release != at+12 {
		t.Fatalf("unbonding %v at %d", a.Unbonding, at)
	}
	before := a.Balance
	w.skip(at + 11)
	expect(t, "balance before the release", w.account(client).Balance, before)
	w.skip(at + 12)
	expect(t, "balance after the release", w.account(client).Balance, before+500)
	expect(t, "unbonding", uint64(len(w.account(client).Unbonding)), 0)
	expectCode(t, w, forbidden, val0, unstake(1_000_001))
	w.must(val0, unstake(1_000_000))
}

func TestUnbondingIsBounded(t *testing.T) {
	p := shortParams()
	p.UnbondingBlocks = 100
	w := newWorld(t, p)
	for range MaxUnbonding {
		w.must(worker0, unstake(1))
	}
	expectCode(t, w, outOfRange, worker0, unstake(1))
	w.skip(200)
	expect(t, "balance", w.account(worker0).Balance, 1_000-10*(MaxUnbonding+1)+MaxUnbonding)
}

func TestSettlement(t *testing.T) {
	w := newWorld(t, shortParams())
	before := w.account(val0).Balance
	w.must(val0, escrow("j", 10_000))
	expectCode(t, w, twiceEscrow, val0, escrow("j", 1))
	expectCode(t, w, insufficientBalance, val0, escrow("k", 1<<62))
	d := decision("j", []int{worker0, unfunded})
	expectCode(t, w, noEscrow, val1, settle(1_000, d))
	w.must(val0, settle(1_000, d))
	// worker0's stake equals stake_half, so it earns half the bonus. The treasury takes 2 % of each
	// reward.
	expect(t, "worker0", w.account(worker0).Balance, 1_000+1_470)
	expect(t, "stranger", w.account(unfunded).Balance, 980)
	expect(t, "val0", w.account(val0).Balance, before-4*10-2_500)
	expect(t, "escrows", w.State.Supply().Escrows, 0)
	expect(t, "treasury", w.State.Supply().Treasury, 50+5*10)
	expect(t, "reputation", w.account(unfunded).ReputationPpm, 500_000+500_000/32)
	expect(t, "settled", w.account(unfunded).Settled, 1)
	expect(t, "earned", w.account(unfunded).Earned, 980)
	expectCode(t, w, twiceSettled, val0, settle(1_000, d))
	expectCode(t, w, twiceSettled, val0, escrow("j", 10))
	if w.State.Settled(pub(val0), "j") == nil {
		t.Error("the settlement was not recorded")
	}
	w.skip(w.State.Height() + 12)
	if w.State.Settled(pub(val0), "j") != nil {
		t.Error("the settlement record did not expire")
	}
}

func TestRefusedSettlements(t *testing.T) {
	w := newWorld(t, shortParams())
	w.must(val0, escrow("j", 10_000))
	two := []int{worker0, worker1}
	for name, c := range map[string]struct {
		want   ledgerv1.ReceiptCode
		price  uint64
		change func(*ledgerv1.Decision)
	}{
		"price exceeds the escrow":   {insufficientBalance, 5_000, func(*ledgerv1.Decision) {}},
		"reward overflows":           {overflow, 1<<64 - 1, func(*ledgerv1.Decision) {}},
		"sum overflows":              {overflow, MaxSupply / 2, func(*ledgerv1.Decision) {}},
		"quorum of one":              {badEvidence, 1, func(d *ledgerv1.Decision) { d.Agreeing = d.Agreeing[:1] }},
		"one worker twice":           {badEvidence, 1, func(d *ledgerv1.Decision) { d.Agreeing[1] = resultFor("j", worker0, 3, 4, right) }},
		"another checksum":           {badEvidence, 1, func(d *ledgerv1.Decision) { d.Agreeing[1] = result("j", worker1, wrong) }},
		"checksum matches no result": {badEvidence, 1, func(d *ledgerv1.Decision) { d.Checksum[0]++ }},
		"referee without referee":    {badEvidence, 1, func(d *ledgerv1.Decision) { d.Basis, d.Referee = eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, false }},
		"stress":                     {forbidden, 1, func(d *ledgerv1.Decision) { d.Basis = eventv1.VerdictBasis_VERDICT_BASIS_SINGLE }},
		"known answer":               {forbidden, 1, func(d *ledgerv1.Decision) { d.Basis = eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER }},
		"verdict of unknown basis":   {forbidden, 1, func(d *ledgerv1.Decision) { d.Basis = 77 }},
	} {
		d := decision("j", two)
		c.change(d)
		if got := w.do(val0, settle(c.price, d)); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
	d := decision("j", two[:1])
	d.Basis = eventv1.VerdictBasis_VERDICT_BASIS_REFEREE
	w.must(val0, settle(1_000, d))
}

// TestNonValidatorPaymentKeepsReputation checks that any account can pay workers, but only a
// validator's payment changes their reputation.
func TestNonValidatorPaymentKeepsReputation(t *testing.T) {
	w := newWorld(t, shortParams())
	w.must(client, escrow("j", 10_000), settle(1_000, decision("j", []int{worker0, worker1})))
	expect(t, "reputation", w.account(worker0).ReputationPpm, FirstReputation)
	expect(t, "balance", w.account(worker0).Balance, 1_000+1_470)
}

func TestRefund(t *testing.T) {
	w := newWorld(t, shortParams())
	w.must(val0, escrow("j", 1_000), escrow("k", 1_000))
	before := w.account(val0).Balance
	expectCode(t, w, noEscrow, val0, refund("l"))
	expectCode(t, w, noEscrow, val1, refund("j"))
	w.must(val0, refund("j"), refund("k"))
	at := w.State.Height()
	expectCode(t, w, forbidden, val0, refund("j"))
	// A settlement is still possible until the refund is due.
	w.must(val0, settle(100, decision("k", []int{unfunded, 31})))
	w.skip(at + 2)
	if w.State.Escrow(pub(val0), "j") == nil {
		t.Error("paid back too early")
	}
	w.skip(at + 3)
	if w.State.Escrow(pub(val0), "j") != nil {
		t.Error("not paid back")
	}
	expect(t, "val0", w.account(val0).Balance, before-4*10+1_000+800)
	w.must(val0, escrow("j", 5)) // The job was not settled, so it can be escrowed again.
}

func TestAnchors(t *testing.T) {
	w := newWorld(t, shortParams())
	w.must(val0, anchorOf(head(val0, "log", 5, 1)))
	expectCode(t, w, outOfRange, val0, anchorOf(head(val0, "log", 5, 1)))
	expectCode(t, w, outOfRange, val0, anchorOf(head(val0, "log", 4, 1)))
	expectCode(t, w, contradicts, val0, anchorOf(head(val0, "log", 5, 2)))
	expectCode(t, w, forbidden, val0, anchorOf(head(val0, "other", 9, 2)))
	w.must(val0, anchorOf(head(val0, "log", 6, 2)))
	a := w.State.Anchor(pub(val0))
	if a.Size != 6 || a.Origin != "log" || a.Root[0] != 2 || a.Height != w.State.Height() {
		t.Errorf("anchor %v", a)
	}
	if w.State.Anchor(pub(val1)) != nil {
		t.Error("val1 has an anchor, want none")
	}
	// The rejected checkpoint is public in a block, so anyone can submit it as evidence against its
	// signer.
	w.must(fundedReporter(w), checkpoints(val0, head(val0, "log", 5, 1), head(val0, "log", 5, 2)))
	expectCode(t, w, forbidden, val0, anchorOf(head(val0, "log", 7, 2)))
}

// fundedReporter gives the unfunded key enough money for fees and returns it.
func fundedReporter(w *world) int {
	w.must(client, transfer(unfunded, 10_000))
	return unfunded
}

func TestValidatorChange(t *testing.T) {
	w := newWorld(t, shortParams())
	join := &ledgerv1.Validator{Key: pub(client), Name: "c"}
	b := &ledgerv1.ValidatorChangeBody{Version: 2, Add: []*ledgerv1.Validator{join}}
	expectCode(t, w, noStake, client, change(b, val0, val1, val2))
	w.must(client, stakeSet(1_000_000))
	expectCode(t, w, notApproved, client, change(b, val0, val1))
	expectCode(t, w, notApproved, client, change(b, val0, val1, val1, unfunded))
	b.Version = 3
	expectCode(t, w, wrongVersion, client, change(b, val0, val1, val2))
	b.Version = 2
	w.must(client, change(b, val2, val0, val1))
	if n := len(w.State.Validators().Validators); n != 5 || w.State.Validators().Version != 2 {
		t.Fatalf("%d validators of version %d", n, w.State.Validators().Version)
	}
	expectCode(t, w, wrongVersion, client, change(b, val2, val0, val1, val3))
	three := &ledgerv1.ValidatorChangeBody{Version: 3, Remove: [][]byte{pub(val0), pub(val1)}}
	expectCode(t, w, outOfRange, client, change(three, val0, val1, val2, val3))
	expectCode(t, w, forbidden, client, change(&ledgerv1.ValidatorChangeBody{Version: 3, Remove: [][]byte{pub(unfunded)}}, val0, val1, val2, val3))
	twins := &ledgerv1.ValidatorChangeBody{Version: 3, Add: []*ledgerv1.Validator{{Key: pub(client), Peer: []byte{byte(val3)}}}}
	expectCode(t, w, outOfRange, client, change(twins, val0, val1, val2, val3))
	moved := &ledgerv1.ValidatorChangeBody{
		Version: 3, Add: []*ledgerv1.Validator{{Key: pub(client), Name: "d"}}, Remove: [][]byte{pub(val0)},
	}
	w.must(client, change(moved, val0, val1, val2, val3))
	one := &ledgerv1.ValidatorChangeBody{Version: 4, Remove: [][]byte{pub(val1), pub(val2), pub(val3)}}
	w.must(client, change(one, val1, val2, client))
	if set := w.State.Validators().Validators; len(set) != 1 || set[0].Name != "d" {
		t.Fatalf("validators %v", set)
	}
	w.must(val0, unstake(2_000_000)) // val0 is no longer a validator, so the minimum stake does not apply.
}

func TestExpiryAndReplayProtection(t *testing.T) {
	w := newWorld(t, shortParams())
	a := w.txUntil(client, 1, transfer(unfunded, 1))
	b := w.txUntil(client, 21, transfer(unfunded, 1))
	far := w.txUntil(client, 22, transfer(unfunded, 1))
	poor := w.tx(unfunded, transfer(client, 1))
	if w.State.Screen(a) != ok || w.State.Screen(far) != outOfRange || w.State.Screen(poor) != insufficientBalance {
		t.Error("Screen returned a wrong code")
	}
	got := w.block(a, a, b, far)
	for i, want := range []ledgerv1.ReceiptCode{ok, replayed, ok, outOfRange} {
		if got[i].Code != want {
			t.Errorf("transaction %d: %v, want %v", i, got[i].Code, want)
		}
	}
	expect(t, "client's balance (replayed and early transactions are free)", w.account(client).Balance, 5_000_000-2*11)
	if w.State.Screen(a) != replayed || !w.State.Executed(b.ID()) {
		t.Error("executed transactions were not recorded")
	}
	got = w.block(a, far)
	if got[0].Code != expired || got[1].Code != ok {
		t.Errorf("%v, want expired and ok", got)
	}
	w.skip(21)
	if !w.State.Executed(b.ID()) {
		t.Error("the replay marker was deleted before the transaction expired")
	}
	if got := w.block(b); got[0].Code != expired {
		t.Errorf("%v, want expired", got[0].Code)
	}
	if w.State.Executed(b.ID()) {
		t.Error("the replay marker was not deleted after the transaction expired")
	}
}
