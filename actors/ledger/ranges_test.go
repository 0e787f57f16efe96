package ledger

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func payee(worker int, amount, results uint64) *ledgerv1.Payee {
	return &ledgerv1.Payee{Worker: pub(worker), Amount: amount, Results: results}
}

// part returns the part that continues the sender's cursor.
func (w *world) part(sender int, last bool, payees ...*ledgerv1.Payee) *ledgerv1.RangeSettlement {
	c := w.State.Cursor(pub(sender))
	slices.SortFunc(payees, func(a, b *ledgerv1.Payee) int { return bytes.Compare(a.Worker, b.Worker) })
	r := &ledgerv1.RangeSettlement{
		Sequence: c.GetSequence() + 1, PreviousHeight: c.GetHeight(), Start: c.GetPaid().GetMark(), AfterWorker: c.GetLastWorker(),
		Root: module[:], Pages: 1, Payees: payees, Last: last,
	}
	if c.GetPartial() == nil {
		r.End = &ledgerv1.RangeEnd{Mark: &ledgerv1.LogMark{Verdict: input[:MarkBytes], TimeUs: int64(r.Sequence) * 10}}
	}
	return r
}

func settleRange(r *ledgerv1.RangeSettlement) *ledgerv1.Action {
	return &ledgerv1.Action{Kind: &ledgerv1.Action_RangeSettlement{RangeSettlement: r}}
}

func acknowledge(worker int, job string) *ledgerv1.Action {
	return &ledgerv1.Action{Kind: &ledgerv1.Action_Acknowledgement{Acknowledgement: &ledgerv1.Acknowledgement{
		Jobs: []*ledgerv1.AcknowledgedJob{{Worker: pub(worker), Job: job}},
	}}}
}

func TestRangePaysLikeSingleJobs(t *testing.T) {
	// The price makes the bonus and the treasury's share whole numbers.
	const jobs, price = 20, 1000
	for _, sender := range []int{val0, client} {
		single, ranged := newLatestWorld(t, shortParams()), newLatestWorld(t, shortParams())
		for n := range jobs {
			job := string(rune('a' + n))
			single.must(sender, escrow(job, 4*price), settle(price, decision(job, []int{worker0, unfunded})))
		}
		part := ranged.part(sender, true, payee(worker0, jobs*price, jobs), payee(unfunded, jobs*price, jobs))
		cost := ranged.State.Cost(part)
		before := ranged.account(sender).Balance
		ranged.must(sender, settleRange(part))
		for _, worker := range []int{worker0, unfunded} {
			if got, want := ranged.account(worker), single.account(worker); !proto.Equal(got, want) {
				t.Errorf("sender %d, worker %d: %v, want %v", sender, worker, got, want)
			}
			expect(t, "the earnings", ranged.State.Earnings(pub(sender), pub(worker)).GetEarned(), single.account(worker).Earned)
		}
		expect(t, "the cost", before-ranged.account(sender).Balance-shortParams().Fee, cost)
	}
}

func TestRangeMustContinueCursor(t *testing.T) {
	w := newLatestWorld(t, shortParams())
	first := w.part(val0, true, payee(worker0, 10, 1))
	w.must(val0, settleRange(first))
	for name, change := range map[string]func(*ledgerv1.RangeSettlement){
		"repeated":          func(r *ledgerv1.RangeSettlement) { proto.Reset(r); proto.Merge(r, first) },
		"skipped sequence":  func(r *ledgerv1.RangeSettlement) { r.Sequence++ },
		"wrong link":        func(r *ledgerv1.RangeSettlement) { r.PreviousHeight++ },
		"overlapping start": func(r *ledgerv1.RangeSettlement) { r.Start = nil },
		"same end":          func(r *ledgerv1.RangeSettlement) { r.End = first.End },

		"continuation":  func(r *ledgerv1.RangeSettlement) { r.End = nil },
		"too expensive": func(r *ledgerv1.RangeSettlement) { r.Payees[0].Amount = 8_000_000 },
		"overflowing":   func(r *ledgerv1.RangeSettlement) { r.Payees[0].Amount = 1<<64 - 1 },
	} {
		r := w.part(val0, true, payee(worker0, 10, 1))
		change(r)
		if w.do(val0, settleRange(r)) == ok {
			t.Errorf("%s: the range was paid", name)
		}
	}
	expect(t, "the paid results", w.account(worker0).Settled, 1)

	// A sender that has missed its range cannot pay a single job either.
	pay := settle(5, decision("j", []int{worker0, worker1}))
	if code := w.do(val0, escrow("j", 100), pay); code != wrongVersion {
		t.Errorf("a payment with an old sequence number: %v", code)
	}
	pay.GetTaskVerified().Sequence = 1
	w.must(val0, escrow("j", 100), pay)
}

func TestBlockHasOnePartFromEachSender(t *testing.T) {
	w := newLatestWorld(t, shortParams())
	first, second := w.part(val0, true), w.part(val0, true)
	second.Sequence++
	second.PreviousHeight = w.State.Height() + 1
	second.Start = first.End.Mark
	second.End.Mark.TimeUs++
	if code := w.do(val0, settleRange(first), settleRange(second)); code != wrongVersion {
		t.Errorf("two parts in one block: %v", code)
	}
	second.PreviousHeight = w.State.Height() + 1
	w.must(val0, settleRange(first))
	w.must(val0, settleRange(second))
}

// Whatever parts a sender submits, and however often, no range pays a worker twice.
func TestPartsPayEachWorkerOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newLatestWorld(t, shortParams())
		var sent []*ledgerv1.RangeSettlement
		ranges := uint64(0)
		for range rapid.IntRange(1, 12).Draw(t, "parts") {
			var payees []*ledgerv1.Payee
			for _, n := range rapid.SliceOfNDistinct(rapid.IntRange(worker0, worker3), 1, 4, rapid.ID).Draw(t, "workers") {
				payees = append(payees, payee(n, 10, 1))
			}
			r := w.part(val0, rapid.Bool().Draw(t, "last"), payees...)
			if rapid.Bool().Draw(t, "from the first worker") {
				r.AfterWorker = nil
			}
			sent = append(sent, r)
			r = rapid.SampledFrom([]*ledgerv1.RangeSettlement{r, r, rapid.SampledFrom(sent).Draw(t, "earlier")}).Draw(t, "part")
			c, err := Check(chain, w.signed(val0, w.State.Height()+1, settleRange(r)))
			if err == nil && w.block(c)[0].Code == ok && r.End != nil {
				ranges++
			}
			for n := worker0; n <= worker3; n++ {
				if paid := w.account(n).Settled; paid > ranges {
					t.Fatalf("worker %d was paid %d times in %d ranges", n, paid, ranges)
				}
			}
		}
	})
}

func TestMalformedRangesAreRejected(t *testing.T) {
	w := newLatestWorld(t, shortParams())
	for name, change := range map[string]func(*ledgerv1.RangeSettlement){
		"no root":          func(r *ledgerv1.RangeSettlement) { r.Root = nil },
		"no mark":          func(r *ledgerv1.RangeSettlement) { r.End.Mark = nil },
		"long list":        func(r *ledgerv1.RangeSettlement) { r.End.OpenResults = make([]byte, MaxFingerprintsBytes+4) },
		"worker twice":     func(r *ledgerv1.RangeSettlement) { r.Payees[1] = r.Payees[0] },
		"short key":        func(r *ledgerv1.RangeSettlement) { r.Payees[0].Worker = []byte{0} },
		"free results":     func(r *ledgerv1.RangeSettlement) { r.Payees[0].Results = 11 },
		"no result":        func(r *ledgerv1.RangeSettlement) { r.Payees[0].Results = 0 },
		"empty first part": func(r *ledgerv1.RangeSettlement) { r.Payees = nil },
	} {
		r := w.part(val0, false, payee(worker0, 10, 1), payee(worker1, 10, 1))
		change(r)
		if _, err := Check(chain, w.signed(val0, 5, settleRange(r))); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRangesNeedTheSwitch(t *testing.T) {
	w := newWorld(t, shortParams())
	listed, sequenced := escrow("j", 1), settle(5, decision("j", []int{worker0, worker1}))
	listed.GetJobEscrow().Listed = true
	sequenced.GetTaskVerified().Sequence = 1
	actions := []*ledgerv1.Action{settleRange(w.part(val0, true, payee(worker0, 10, 1))), acknowledge(worker0, "j"), listed, sequenced}
	for _, a := range actions {
		if err := w.State.Admits(w.tx(val0, a)); !errors.Is(err, ErrRules) {
			t.Errorf("%v: %v", a, err)
		}
	}
	w.must(client, switchTo(RulesPerWorker, val0, val1, val2))
	w.must(val0, actions[:3]...)
	if got := slices.Collect(w.State.ListedEscrows(pub(val0))); !slices.Equal(got, []string{"j"}) {
		t.Errorf("listed escrows: %q", got)
	}
}

func TestAcknowledgementIsBoundedAndPaysNothing(t *testing.T) {
	w := newLatestWorld(t, shortParams())
	acknowledged := func(want ...string) {
		t.Helper()
		got := slices.DeleteFunc([]string{"a", "b", "c"}, func(job string) bool { return !w.State.Acknowledged(pub(val0), job) })
		if !slices.Equal(got, want) {
			t.Errorf("acknowledged %q, want %q", got, want)
		}
	}
	w.must(val0, acknowledge(worker0, "a"))
	acknowledged()
	w.must(val0, settleRange(w.part(val0, true, payee(worker0, 10, 1))), acknowledge(worker0, "a"), acknowledge(worker0, "b"))
	acknowledged("a")
	w.must(val0, settleRange(w.part(val0, true, payee(worker0, 10, 1))), acknowledge(worker0, "c"))
	acknowledged("c")

	// The job can still be paid, and the next acknowledgement leaves the record of that.
	pay := settle(5, decision("c", []int{worker0, worker1}))
	pay.GetTaskVerified().Sequence = 2
	w.must(val0, escrow("c", 100), pay)
	w.must(val0, settleRange(w.part(val0, true, payee(worker0, 10, 1))), acknowledge(worker0, "b"))
	if w.State.Settled(pub(val0), "c") == nil || w.State.Settled(pub(val0), "b") != nil {
		t.Error("an acknowledgement was taken for a settlement")
	}
}

func TestCursorKeepsLastEndOfEachBranch(t *testing.T) {
	w := newLatestWorld(t, shortParams())
	settleIn := func(branch int64, listBytes int) (abandoned []int64) {
		r := w.part(val0, true, payee(worker0, 10, 1))
		r.End.RestoredUs = branch
		r.End.OpenResults = make([]byte, listBytes)
		w.must(val0, settleRange(r))
		for _, end := range w.State.Cursor(pub(val0)).Abandoned {
			abandoned = append(abandoned, end.RestoredUs)
		}
		return abandoned
	}
	for _, step := range []struct {
		branch    int64
		listBytes int
		abandoned []int64
		forgotten bool
	}{
		{branch: 0},
		{branch: 0},
		{branch: 7, abandoned: []int64{0}},
		{branch: 0, listBytes: MaxFingerprintsBytes, abandoned: []int64{7}},
		{branch: 8, listBytes: MaxFingerprintsBytes, abandoned: []int64{7, 0}},
		{branch: 9, listBytes: MaxFingerprintsBytes, abandoned: []int64{7, 0, 8}},
		{branch: 5, abandoned: []int64{8, 9}, forgotten: true},
	} {
		if got := settleIn(step.branch, step.listBytes); !slices.Equal(got, step.abandoned) {
			t.Fatalf("in branch %d, the cursor keeps the ends of %v, want %v", step.branch, got, step.abandoned)
		}
		if got := w.State.Cursor(pub(val0)).Forgotten; got != step.forgotten {
			t.Fatalf("in branch %d, forgotten is %t", step.branch, got)
		}
	}
}
