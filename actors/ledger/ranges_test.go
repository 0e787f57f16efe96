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
	return &ledgerv1.RangeSettlement{
		Sequence: c.GetSequence() + 1, PreviousHeight: c.GetHeight(), PreviousTimeUs: c.GetTimeUs(), TimeUs: c.GetTimeUs() + 10,
		Root: module[:], Pages: 1, Payees: payees, Last: last, Results: paidResults(1, c.GetSequence()),
	}
}

// paidResults names one result.
func paidResults(branch, index uint64) []*ledgerv1.Resolution {
	bucket := &ledgerv1.ResultBucket{Index: index / BucketResults, Paid: AppendRun(nil, uint32(index%BucketResults), 1)}
	return []*ledgerv1.Resolution{{Branch: branch, End: &ledgerv1.BranchEnd{Results: index + 1}, Buckets: []*ledgerv1.ResultBucket{bucket}}}
}

func settleRange(r *ledgerv1.RangeSettlement) *ledgerv1.Action {
	return &ledgerv1.Action{Kind: &ledgerv1.Action_RangeSettlement{RangeSettlement: r}}
}

func listedEscrow(job string, amount uint64) *ledgerv1.Action {
	a := escrow(job, amount)
	a.GetJobEscrow().Listed = true
	return a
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
		"repeated":         func(r *ledgerv1.RangeSettlement) { proto.Reset(r); proto.Merge(r, first) },
		"skipped sequence": func(r *ledgerv1.RangeSettlement) { r.Sequence++ },
		"wrong link":       func(r *ledgerv1.RangeSettlement) { r.PreviousHeight++ },
		"wrong time":       func(r *ledgerv1.RangeSettlement) { r.PreviousTimeUs++ },
		"same result":      func(r *ledgerv1.RangeSettlement) { r.Results = first.Results },
		"too expensive":    func(r *ledgerv1.RangeSettlement) { r.Payees[0].Amount = 8_000_000 },
		"overflowing":      func(r *ledgerv1.RangeSettlement) { r.Payees[0].Amount = 1<<64 - 1 },
	} {
		r := w.part(val0, true, payee(worker0, 10, 1))
		change(r)
		if w.do(val0, settleRange(r)) == ok {
			t.Errorf("%s: the range was paid", name)
		}
	}
	expect(t, "the paid results", w.account(worker0).Settled, 1)

	// The payment of a single job must name its results, and neither kind of payment repeats the other.
	pay := settle(5, decision("j", []int{worker0, worker1}))
	if code := w.do(val0, escrow("j", 100)); code != wrongVersion {
		t.Errorf("an escrow that is not listed: %v", code)
	}
	if code := w.do(val0, listedEscrow("j", 100), pay); code != wrongVersion {
		t.Errorf("a payment without results: %v", code)
	}
	pay.GetTaskVerified().Results = first.Results
	if code := w.do(val0, listedEscrow("j", 100), pay); code != ledgerv1.ReceiptCode_RECEIPT_CODE_ALREADY_SETTLED {
		t.Errorf("a payment of the range's result: %v", code)
	}
	next := w.part(val0, true, payee(worker0, 10, 1))
	pay.GetTaskVerified().Results = next.Results
	w.must(val0, listedEscrow("j", 100), pay)
	if code := w.do(val0, settleRange(next)); code != ledgerv1.ReceiptCode_RECEIPT_CODE_ALREADY_SETTLED || !w.State.Settled(pub(val0), "j").Resolved {
		t.Errorf("a range with the job's result: %v", code)
	}
}

func TestBlockHasOnePartFromEachSender(t *testing.T) {
	w := newLatestWorld(t, shortParams())
	first, second := w.part(val0, true), w.part(val0, true)
	second.Sequence++
	second.PreviousHeight = w.State.Height() + 1
	second.PreviousTimeUs = first.TimeUs
	second.Results = nil
	if code := w.do(val0, settleRange(first), settleRange(second)); code != wrongVersion {
		t.Errorf("two parts in one block: %v", code)
	}
	second.PreviousHeight = w.State.Height() + 1
	w.must(val0, settleRange(first))
	w.must(val0, settleRange(second))
}

// Whatever parts a sender submits, the ledger pays no result twice, and its set has exactly the accepted ones.
func TestPartsPayEachResultOnce(t *testing.T) {
	type name struct{ branch, index uint64 }
	rapid.Check(t, func(t *rapid.T) {
		w := newLatestWorld(t, shortParams())
		model := map[name]bool{}
		bound := rapid.SampledFrom([]uint32{0, 1, 7, 8, 1000, BucketResults - 1, BucketResults})
		for range rapid.IntRange(1, 12).Draw(t, "parts") {
			branch, bucket := rapid.Uint64Range(0, 1).Draw(t, "branch"), rapid.Uint64Range(0, 1).Draw(t, "bucket")*BucketResults
			first, end := bound.Draw(t, "first"), bound.Draw(t, "end")
			if first >= end {
				continue
			}
			r := w.part(val0, true, payee(worker0, 10, 1))
			r.Results = paidResults(branch, bucket*BucketResults)
			b, void := r.Results[0].Buckets[0], rapid.Bool().Draw(t, "void")
			b.Paid = AppendRun(nil, first, end-first)
			if void {
				b.Paid, b.Void = nil, b.Paid
			}
			twice := false
			for i := first; i < end; i++ {
				twice = twice || !void && model[name{branch, bucket*BucketResults + uint64(i)}]
			}
			if code := w.do(val0, settleRange(r)); (code != ok) != twice {
				t.Fatalf("results %d to %d: %v", first, end, code)
			}
			set := w.State.Resolved(pub(val0))
			for i := range uint32(BucketResults) {
				n := name{branch, bucket*BucketResults + uint64(i)}
				model[n] = model[n] || !twice && first <= i && i < end
				if set.Has(n.branch, n.index) != model[n] {
					t.Fatalf("result %v: want resolved = %t", n, model[n])
				}
			}
		}
	})
}

func TestResolvedResultsTakeNoSpace(t *testing.T) {
	w := newLatestWorld(t, shortParams())
	const buckets, open = 3*BucketResults + 1, 12345
	for first := uint64(0); first < buckets; first += MaxPartBuckets {
		r := w.part(val0, true)
		r.Results[0].Buckets = nil
		for index := first; index < min(first+MaxPartBuckets, buckets); index++ {
			b := &ledgerv1.ResultBucket{Index: index, Void: AppendRun(nil, 0, BucketResults)}
			if index == open/BucketResults {
				b.Void = AppendRun(AppendRun(nil, 0, open%BucketResults), 1, BucketResults-open%BucketResults-1)
			}
			r.Results[0].Buckets = append(r.Results[0].Buckets, b)
		}
		w.must(val0, settleRange(r))
	}
	bitmaps := func() (n uint64) {
		for _, v := range w.State.trie.All(Hash{}) {
			if len(decode(v, new(ledgerv1.ResultBitmap)).Bits) > 0 {
				n++
			}
		}
		return n
	}
	expect(t, "the bitmaps with an open result", bitmaps(), 4)
	set := w.State.Resolved(pub(val0))
	if set.Has(1, open) || !set.Has(1, open+1) || !set.Has(1, buckets*BucketResults-1) || set.Has(1, buckets*BucketResults) {
		t.Error("the set has the wrong results")
	}
	r := w.part(val0, true, payee(worker0, 10, 1))
	r.Results = paidResults(1, open)
	w.must(val0, settleRange(r))
	expect(t, "the bitmaps without an open result", bitmaps(), 2)
	again := w.part(val0, true, payee(worker0, 10, 1))
	again.Results = r.Results
	if w.do(val0, settleRange(again)) == ok {
		t.Error("a result in a deleted bitmap was paid again")
	}
}

func TestMalformedRangesAreRejected(t *testing.T) {
	w := newLatestWorld(t, shortParams())
	for name, change := range map[string]func(*ledgerv1.RangeSettlement){
		"no root":          func(r *ledgerv1.RangeSettlement) { r.Root = nil },
		"no end":           func(r *ledgerv1.RangeSettlement) { r.Results[0].End = nil },
		"long run":         func(r *ledgerv1.RangeSettlement) { r.Results[0].Buckets[0].Void = AppendRun(nil, 1, BucketResults) },
		"many buckets":     func(r *ledgerv1.RangeSettlement) { r.Results = slices.Repeat(r.Results, MaxPartBuckets+1) },
		"cut run":          func(r *ledgerv1.RangeSettlement) { r.Results[0].Buckets[0].Paid = []uint32{1} },
		"high bucket":      func(r *ledgerv1.RangeSettlement) { r.Results[0].Buckets[0].Index = maxBuckets },
		"worker twice":     func(r *ledgerv1.RangeSettlement) { r.Payees[1] = r.Payees[0] },
		"short key":        func(r *ledgerv1.RangeSettlement) { r.Payees[0].Worker = []byte{0} },
		"free results":     func(r *ledgerv1.RangeSettlement) { r.Payees[0].Results = 11 },
		"no result":        func(r *ledgerv1.RangeSettlement) { r.Payees[0].Results = 0 },
		"empty first part": func(r *ledgerv1.RangeSettlement) { r.Payees, r.Results = nil, nil },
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
	listed, numbered := listedEscrow("j", 1), settle(5, decision("j", []int{worker0, worker1}))
	numbered.GetTaskVerified().Results = paidResults(2, 0)
	actions := []*ledgerv1.Action{settleRange(w.part(val0, true, payee(worker0, 10, 1))), acknowledge(worker0, "j"), listed, numbered}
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
	pay.GetTaskVerified().Results = paidResults(2, 0)
	w.must(val0, listedEscrow("c", 100), pay)
	w.must(val0, settleRange(w.part(val0, true, payee(worker0, 10, 1))), acknowledge(worker0, "b"))
	if w.State.Settled(pub(val0), "c") == nil || w.State.Settled(pub(val0), "b") != nil {
		t.Error("an acknowledgement was taken for a settlement")
	}
}
