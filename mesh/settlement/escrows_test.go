package settlement

import (
	"fmt"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/settle"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// More payments wait for funds than the queue holds, and the verdict of the job with an escrow follows them.
func TestJobWithEscrowIsPaidBehindManyUnfundedOnes(t *testing.T) {
	for _, ranges := range []bool{false, true} {
		h := newHistory(t, t.TempDir(), true)
		if ranges {
			h.switchRules()
		}
		h.lockBalance()
		for n := range 2*maxWaiting + 300 {
			h.complete(fmt.Sprint("j", n), "", 3, 4)
		}
		h.finishJob("z", 3)
		for round := 0; h.chain.State().Escrow(pub(0), "z") != nil; round++ {
			if round == 100 {
				t.Fatalf("the job with an escrow was not paid: %+v", h.s.Status())
			}
			h.applyUnlessFull(1024)
			h.clock = h.clock.Add(time.Minute)
			h.sendOnce()
			if len(h.chain.pool) > 0 { // An idle chain makes no blocks.
				h.chain.block()
				h.follow()
			}
		}
		h.start()
		h.fund(0, 100_000_000)
		h.expectExact()
	}
}

func TestEscrowedJobsFundWaitingRange(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.conf.Prices.PerMegafuel = 200_000
	h.start()
	h.switchRules()
	for n := range 7 {
		h.submit(fmt.Sprint("e", n), "")
	}
	h.settleAll()
	account, _ := h.chain.State().Account(pub(0))
	h.beginPipeline("p")
	for n := range account.Balance/(2*h.conf.Prices.Price(honest)) + 1 {
		h.complete(fmt.Sprint("b", n), "p", 3, 4)
	}
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.applyLog(1 << 20)
	h.sendOnce() // It releases the payments, which then wait for others.
	h.step()
	if h.s.Status().Poor == nil {
		t.Fatal("the balance covers the range")
	}
	for n := range 7 {
		job := fmt.Sprint("e", n)
		h.work(job, 7, honest)
		h.finishJob(job, 7)
	}
	h.expectExact()
}

func TestRunWhoseEscrowsExceedTheBalanceIsPaidPromptly(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.switchRules()
	const jobs, cancelled = 300, 50
	h.submitCostly("j", jobs)
	h.step()
	account, _ := h.chain.State().Account(pub(0))
	if locked := h.chain.State().Supply().Escrows; locked > account.Balance || locked < account.Balance*9/10 {
		t.Fatalf("%d micro-units are in escrow and %d are free, want nearly half of the funds in escrow", locked, account.Balance)
	}
	for n := range jobs {
		job := fmt.Sprint("j", n*7%jobs)
		if n < cancelled {
			h.add("job-"+job, &eventv1.JobCancelled{})
			continue
		}
		h.work(job, 3, honest)
		h.finishJob(job, 3)
	}
	h.applyLog(1 << 20)
	h.step()
	h.step()
	h.expectPaidOnce()
	if len(h.chain.codes) != 1 {
		t.Errorf("some transactions failed: %v", h.chain.codes)
	}
}

// submitCostly submits jobs of which the initial balance could fund about 70 escrows.
func (h *history) submitCostly(prefix string, jobs int) {
	for n := range jobs {
		f := submitted(fmt.Sprint(prefix, n))
		f.Spec.FuelLimit = 100_000_000
		h.add(fmt.Sprint("job-", prefix, n), f)
	}
	h.applyLog(1 << 20)
	h.step()
}

func TestEscrowsThatAwaitTheirRefundLimitNewOnes(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.switchRules()
	h.submitCostly("a", 50)
	for n := range 50 {
		h.add(fmt.Sprint("job-a", n), &eventv1.JobCancelled{})
	}
	h.submitCostly("b", 50)
	account, _ := h.chain.State().Account(pub(0))
	if locked := h.chain.State().Supply().Escrows; locked > account.Balance {
		t.Fatalf("%d micro-units are in escrow and only %d are free", locked, account.Balance)
	}
	h.settleAll()
	for range 5 {
		h.step()
	}
	h.submitCostly("c", 1)
	if h.chain.State().Escrow(pub(0), "c0") == nil {
		t.Error("a job gets no escrow after the refunds")
	}
}

func TestEscrowsOfLostStateLimitNewOnes(t *testing.T) {
	for name, lose := range map[string]func(h *history, before int){
		"state file": func(h *history, _ int) { h.replaceFile(nil) },
		"restore":    func(h *history, before int) { h.restore(before) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newHistory(t, t.TempDir(), true)
			h.switchRules()
			before := len(h.entries)
			h.submitCostly("a", 50)
			lose(h, before)
			h.applyLog(1 << 20)
			must(t, h.s.recoverEscrows(t.Context()))
			h.submitCostly("b", 50)
			for range 3 {
				h.step()
				account, _ := h.chain.State().Account(pub(0))
				if locked := h.chain.State().Supply().Escrows; locked > account.Balance {
					t.Fatalf("%d micro-units are in escrow and only %d are free", locked, account.Balance)
				}
			}
		})
	}
}

func TestNewEscrowsWaitForUnfundedRange(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.conf.Prices.PerMegafuel = 200_000
	h.start()
	h.switchRules()
	account, _ := h.chain.State().Account(pub(0))
	h.beginPipeline("p")
	for n := range account.Balance/(2*h.conf.Prices.Price(honest)) + 1 {
		h.complete(fmt.Sprint("b", n), "p", 3, 4)
	}
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.applyLog(1 << 20)
	h.step()
	h.submit("new", "")
	for range 20 {
		h.applyLog(1 << 20)
		h.step()
	}
	if poor := h.s.Status().Poor; poor == nil || h.chain.State().Escrow(pub(0), "new") != nil {
		t.Errorf("the shortfall is %+v, and %d micro-units are in escrow", poor, h.chain.State().Supply().Escrows)
	}
}

func TestNewEscrowsLeaveTheFundsOfRange(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.conf.Prices.PerMegafuel = 200_000
	h.start()
	h.switchRules()
	account, _ := h.chain.State().Account(pub(0))
	h.beginPipeline("p")
	for n := range account.Balance * 9 / 10 / (2 * h.conf.Prices.Price(honest)) {
		h.complete(fmt.Sprint("b", n), "p", 3, 4)
	}
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.submit("new", "")
	h.settleAll()
	h.expectPaidOnce()
	if len(h.chain.codes) != 1 {
		t.Errorf("some transactions failed: %v", h.chain.codes)
	}
}

// No block is made while every transaction waits for funds, so none of them expires.
func TestUnfundedPaymentsLeaveRoomForTheOneThatFundsThem(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.lockBalance()
	for n := range settle.MaxSent {
		h.complete(fmt.Sprint("j", n), "", 3, 4)
		h.applyLog(1 << 20)
		h.clock = h.clock.Add(time.Minute)
		h.sendOnce()
	}
	h.finishJob("z", 3)
	h.applyLog(1 << 20)
	h.clock = h.clock.Add(time.Minute)
	h.step()
	if h.chain.State().Escrow(pub(0), "z") != nil {
		t.Fatalf("the job with an escrow was not paid: %+v", h.s.Status())
	}
	h.expectExact()
}

func TestEscrowedJobFundsWaitingPayment(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.lockBalance()
	h.beginPipeline("p")
	h.complete("held", "p", 3, 4)
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.finishJob("z", 3)
	h.expectExact()
}
