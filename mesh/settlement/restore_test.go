package settlement

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// newRangeHistory returns a history on a ledger that has ranges.
func newRangeHistory(t *testing.T) *history {
	h := newHistory(t, t.TempDir(), false)
	h.switchRules()
	return h
}

// expectExact settles the log, and checks that each result was paid once and that the status says so.
func (h *history) expectExact() {
	h.t.Helper()
	h.settleAll()
	h.expectPaidOnce()
	if n := h.s.Status().Uncertain; n != 0 {
		h.t.Fatalf("%d results are reported as uncertain", n)
	}
}

func TestNewerBackupIsRestoredAfterOlder(t *testing.T) {
	h := newRangeHistory(t)
	h.complete("a", "", 3, 4)
	h.beginPipeline("shared")
	h.complete("s", "shared", 3, 4)
	older := h.backup()
	h.beginPipeline("p")
	h.complete("held", "p", 5, 6)
	h.complete("paid", "", 5, 6)
	h.settleAll()
	h.complete("unpaid", "", 5, 6)
	newer := h.backup()

	h.restoreFrom(older)
	h.add("pipeline-shared", &eventv1.PipelineCompleted{})
	h.complete("c", "", 7, 8)
	h.expectExact()

	h.restoreFrom(newer)
	h.add("pipeline-shared", &eventv1.PipelineCompleted{})
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.expectExact()
}

func TestJobWasSettledAloneInAnotherBranch(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.switchRules()
	h.complete("j", "", 3, 4)
	newer := h.backup()
	h.restore(0)
	h.complete("j", "", 7, 8)
	h.settleAll()
	h.restoreFrom(newer)
	h.expectExact()
}

// A node that is far behind skips blocks with a snapshot, and so cannot read which results a settlement paid.
func TestRecomputedJobIsPaidWithoutTheBlockOfItsSettlement(t *testing.T) {
	for _, ranges := range []bool{false, true} {
		for _, kept := range []int{0, 1, 3} { // nothing, the submission, and a result
			h := newHistory(t, t.TempDir(), true)
			if ranges {
				h.switchRules()
			}
			h.submit("j", "")
			h.work("j", 3, honest)
			h.finishJob("j", 3)
			h.settleAll()
			h.chain.block()
			h.chain.low = h.chain.State().Height()
			h.skew = h.clock.UnixMicro()
			h.restore(kept)
			h.settleAll()
			if kept == 0 {
				h.submit("j", "")
			}
			h.work("j", 7, honest)
			h.finishJob("j", 7)
			h.expectExact()
			h.replaceFile(nil)
			h.expectExact()
		}
	}
}

// The members of a restored cluster verify results before the one with the ledger starts.
func TestResultsAreRecomputedBeforeSettlementStarts(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.submit("j", "")
	h.work("j", 3, honest)
	backup := len(h.entries)
	h.finishJob("j", 3)
	h.settleAll()
	h.restore(backup)
	h.finishJob("j", 6)
	second := h.backup()
	for _, restart := range []func(){func() { h.replaceFile(nil) }, func() { h.replaceFile(nil) }, func() { h.restoreFrom(second[:len(second)-1]); h.verify("j", 0) }} {
		h.clock = h.clock.Add(time.Minute)
		restart()
		h.expectExact()
		for range 5 { // The escrow that marks the transfer is refunded.
			h.chain.block()
		}
	}
}

func TestUnknownSettlementIsReportedAndNotRepeated(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.submit("j", "")
	h.restore(1)
	h.work("j", 3, honest)
	h.finishJob("j", 3)
	h.settleAll()
	h.chain.block()
	h.chain.low = h.chain.State().Height()
	h.replaceFile(nil)
	h.settleAll()
	h.expectPaidOnce()
	if n := h.s.Status().Uncertain; n != 1 {
		t.Errorf("%d jobs are reported, want 1", n)
	}
}

// The old state is that of a cluster's member, which returns with a snapshot after another has settled.
func TestOldStateDoesNotPayAgainForSkippedBlocks(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.switchRules()
	h.restore(0)
	must(t, h.s.store())
	old := h.storage.file
	h.complete("j", "", 3, 4)
	h.settleAll()
	h.chain.block()
	h.chain.low = h.chain.State().Height()
	h.replaceFile(old)
	h.expectExact()
}

func TestPipelineIsResumedBeforeAndAfterBackup(t *testing.T) {
	h := newRangeHistory(t)
	h.beginPipeline("p")
	h.add("pipeline-p", &eventv1.PipelineFailed{}, &eventv1.PipelineResumed{})
	h.complete("held", "p", 3, 4)
	backup := h.backup()
	h.add("pipeline-p", &eventv1.PipelineFailed{}, &eventv1.PipelineResumed{})
	h.complete("other", "", 5, 6)
	h.settleAll()
	h.restoreFrom(backup)
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.expectExact()
}

func TestPipelineIsResumedAfterBackup(t *testing.T) {
	for _, failedInBackup := range []bool{false, true} {
		h := newRangeHistory(t)
		h.beginPipeline("p")
		jobs := []string{"open", "held", "paid"}
		for _, job := range jobs {
			h.submit(job, "p")
			h.work(job, 3, honest)
		}
		backup := h.backup()
		h.add("pipeline-p", &eventv1.PipelineFailed{})
		if failedInBackup {
			backup = h.backup()
		}
		h.finishJob("paid", 4)
		h.add("pipeline-p", &eventv1.PipelineResumed{})
		h.finishJob("held", 4)
		h.complete("other", "", 5, 6)
		h.settleAll()

		h.restoreFrom(backup)
		for _, job := range jobs {
			h.finishJob(job, 7)
		}
		h.add("pipeline-p", &eventv1.PipelineCompleted{})
		h.expectExact()
	}
}

func TestRestoreAfterClockWasAhead(t *testing.T) {
	h := newRangeHistory(t)
	h.skew = 1 << 40
	h.complete("future", "", 3, 4)
	h.settleAll()
	h.skew = 0
	h.complete("a", "", 3, 4)
	backup := h.backup()
	h.complete("lost", "", 3, 4)
	h.settleAll()
	h.restoreFrom(backup)
	h.complete("new", "", 7, 8)
	h.expectExact()
}

func TestLogLosesItsEndWithoutRestore(t *testing.T) {
	h := newRangeHistory(t)
	h.beginPipeline("p")
	h.complete("held", "p", 5, 6)
	h.complete("kept", "", 3, 4)
	kept := len(h.entries)
	h.complete("lost", "", 3, 4)
	h.settleAll()
	h.rewriteLog(kept)
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.complete("new", "", 7, 8)
	h.replaceFile(nil)
	h.expectExact()
}

// openMany logs jobs whose open results fill several buckets, and returns their number.
func (h *history) openMany() (jobs int) {
	jobs = ledger.BucketResults + 2
	for n := range jobs {
		h.submit(fmt.Sprint("o", n), "")
		h.unsignedResults(fmt.Sprint("o", n), 0)
	}
	return jobs
}

// The state has skipped records that the copy lacks, and whose positions it uses again.
func TestStateIsKeptWhenOlderCopyOfLogIsAdopted(t *testing.T) {
	h := newRangeHistory(t)
	h.complete("a", "", 3, 4)
	h.settleAll()
	copied := memlog.New()
	for r, err := range h.log.ReadAll(t.Context(), 0, events.Filter{}) {
		must(t, err)
		_, err = copied.Append(t.Context(), r.Stream, events.Any, r.Draft)
		must(t, err)
	}
	must(t, h.s.Apply(t.Context(), nil, h.s.Position()+5))
	must(t, h.s.store())
	h.log = copied
	h.conf.Log = copied
	h.add("deployment-restores", &eventv1.DeploymentRestored{AtUs: h.tick()})
	h.start()
	h.complete("b", "", 3, 4)
	h.complete("c", "", 3, 4)
	h.expectExact()
	h.replaceFile(nil)
	h.expectExact()
}

func TestLogLosesItsBeginning(t *testing.T) {
	for _, ahead := range []bool{false, true} {
		h := newHistory(t, t.TempDir(), ahead)
		h.switchRules()
		h.complete("removed", "", 3, 4)
		removed := len(h.entries)
		for _, job := range []string{"a", "b", "c"} {
			h.settleAll()
			h.complete(job, "", 3, 4)
		}
		h.settleAll()
		h.complete("unpaid", "", 3, 4)
		h.entries = h.entries[removed:]
		h.rewriteLog(len(h.entries))
		h.replaceFile(nil)
		h.settleAll()
		h.expectPaidOnce()
		if n := h.s.Status().Uncertain; n != 3 {
			t.Errorf("%d jobs are reported, want 3", n)
		}
		h.replaceFile(nil)
		h.settleAll()
		h.expectPaidOnce()
	}
}

func TestNewDeploymentHasTheKeyOfAnEarlierOne(t *testing.T) {
	h := newRangeHistory(t)
	h.complete("earlier", "", 3, 4)
	h.settleAll()
	h.rewriteLog(0)
	h.replaceFile(nil)
	h.complete("later", "", 3, 4)
	h.expectExact()
}

func TestManyResultsOpenAfterBackup(t *testing.T) {
	h := newRangeHistory(t)
	h.submit("x", "")
	h.work("x", 3, honest)
	backup := h.backup()
	h.openMany()
	h.finishJob("x", 4)
	h.settleAll()
	h.restoreFrom(backup)
	h.finishJob("x", 7)
	h.expectExact()
}

func TestManyResultsOpenInBackup(t *testing.T) {
	h := newRangeHistory(t)
	jobs := h.openMany()
	backup := h.backup()
	h.verify("o0", 0)
	h.verify(fmt.Sprint("o", jobs-1), 0)
	h.settleAll()
	h.restoreFrom(backup)
	for n := range jobs {
		h.verify(fmt.Sprint("o", n), 0)
	}
	h.expectExact()
}

func TestRestoreReopensJobsWithoutVerdict(t *testing.T) {
	for _, cancelled := range []int{0, 2000} {
		h := newRangeHistory(t)
		jobs := []string{"cancelled", "dead", "paid"}
		for _, job := range jobs {
			h.submit(job, "")
			h.work(job, 3, honest)
		}
		backup := h.backup()
		h.add("job-cancelled", &eventv1.JobCancelled{})
		h.add("job-dead", &eventv1.JobDeadLettered{})
		for n := range cancelled {
			job := fmt.Sprint("c", n)
			h.submit(job, "")
			h.unsignedResults(job, 0)
			h.add("job-"+job, &eventv1.JobCancelled{})
		}
		h.finishJob("paid", 4)
		h.settleAll()
		h.restoreFrom(backup)
		for _, job := range jobs {
			h.finishJob(job, 7)
		}
		h.expectExact()
	}
}

// The lost branch has given up the results, so their workers lose nothing through the restore.
func TestLongDroppedResultsAreNotPaidAndOthersOnce(t *testing.T) {
	h := newRangeHistory(t)
	for _, job := range []string{"cancelled", "paid", "open"} {
		h.submit(job, "")
		h.work(job, 3, honest)
	}
	backup := h.backup()
	h.add("job-cancelled", &eventv1.JobCancelled{})
	for n := range h.openMany() {
		h.add(fmt.Sprint("job-o", n), &eventv1.JobCancelled{})
	}
	h.finishJob("paid", 4)
	h.settleAll()
	h.restoreFrom(backup)
	for _, job := range []string{"cancelled", "paid", "open"} {
		h.finishJob(job, 7)
	}
	h.settleAll()
	dropped := result{"cancelled", string(pub(3))}
	if h.paid[dropped] != 0 {
		t.Error("a result that the ledger had resolved was paid")
	}
	delete(h.due, dropped)
	h.expectExact()
}

// TestRestoreInterruptsRangeOfSeveralParts has open, held and verified work in the backup, of which the first
// parts pay only some workers.
func TestRestoreInterruptsRangeOfSeveralParts(t *testing.T) {
	h := newRangeHistory(t)
	const jobs = 3600
	h.beginPipeline("p")
	for n := range jobs {
		job := fmt.Sprint("j", n)
		h.submit(job, []string{"", "", "p"}[n%3])
		h.unsignedResults(job, n)
		if n%3 > 0 {
			h.verify(job, 0)
		}
	}
	backup := h.backup()
	for range 2 {
		for n := 0; n < jobs; n += 3 {
			h.verify(fmt.Sprint("j", n), 0)
		}
		h.add("pipeline-p", &eventv1.PipelineCompleted{})
		h.applyLog(1 << 20)
		for paid := len(h.paid); len(h.paid) == paid; {
			h.step()
		}
		if len(h.paid) == 2*jobs {
			t.Fatal("the range was not interrupted")
		}
		h.restoreFrom(backup)
		h.applyLog(1 << 20)
		h.step()
		h.replaceFile(nil)
	}
	h.settleAll()
	for n := 0; n < jobs; n += 3 {
		h.verify(fmt.Sprint("j", n), 0)
	}
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.replaceFile(nil)
	h.expectExact()
	h.expectAccounted()
}

func TestManyRunningPipelinesInBackup(t *testing.T) {
	h := newRangeHistory(t)
	const pipelines = 4200
	for n := range pipelines {
		h.beginPipeline(fmt.Sprint("p", n))
	}
	h.complete("ended", "p0", 3, 4)
	h.complete("held", "p1", 3, 4)
	backup := h.backup()
	h.add("pipeline-p0", &eventv1.PipelineCompleted{})
	h.settleAll()
	h.restoreFrom(backup)
	h.add("pipeline-p0", &eventv1.PipelineCompleted{})
	h.add("pipeline-p1", &eventv1.PipelineCompleted{})
	h.expectExact()
}

func TestFirstBranchIsRestoredAfterManyOthers(t *testing.T) {
	h := newRangeHistory(t)
	for _, job := range []string{"paid", "open"} {
		h.submit(job, "")
		h.work(job, 3, honest)
	}
	first := h.backup()
	h.finishJob("paid", 4)
	for n := range 70 {
		h.complete(fmt.Sprint("j", n), "", 5, 6)
		h.settleAll()
		h.restore(len(h.entries))
	}
	h.restoreFrom(first)
	h.finishJob("paid", 7)
	h.finishJob("open", 7)
	h.expectExact()
}

// A few workers compute all jobs, so the results of one would not fit into a transaction.
func TestRangeIsLimitedByTheResultsOfOneWorker(t *testing.T) {
	h := newRangeHistory(t)
	h.conf.Prices.PerMegafuel = 1
	h.start()
	h.beginPipeline("p")
	for n := range 27_000 {
		job := fmt.Sprint("j", n)
		h.submit(job, "p")
		h.unsignedResults(job, 0)
		h.verify(job, 0)
	}
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.expectExact()
	h.expectAccounted()
	if n := h.chain.State().Cursor(pub(0)).Sequence; n != 2 {
		t.Errorf("%d parts, want 2", n)
	}
}

func TestOldVerdictsAfterCursorArePaid(t *testing.T) {
	h := newRangeHistory(t)
	h.beginPipeline("p")
	h.complete("held", "p", 5, 6)
	h.complete("paid", "", 3, 4)
	h.settleAll()
	h.complete("unpaid", "", 3, 4)
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.clock = time.Now().Add(time.Second)
	for range h.chain.State().Params().EvidenceBlocks {
		h.chain.block()
	}
	h.replaceFile(nil)
	h.expectExact()
}

func TestVerdictsBetweenCursorAndSinceArePaid(t *testing.T) {
	h := newRangeHistory(t)
	h.complete("paid", "", 3, 4)
	h.settleAll()
	h.complete("unpaid", "", 3, 4)
	h.conf.Since = time.Now().Add(time.Hour)
	h.replaceFile(nil)
	h.expectExact()
}

func TestDamagedHeldPageIsRebuilt(t *testing.T) {
	h := newRangeHistory(t)
	h.beginPipeline("p")
	for n := range 520 {
		job := fmt.Sprint("j", n)
		h.submit(job, "p")
		h.unsignedResults(job, 0)
		h.verify(job, 0)
	}
	h.settleAll()
	must(t, os.WriteFile(h.s.pages.path(h.s.settler.Pages()[0]), []byte("damaged"), 0o600))
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.complete("later", "", 3, 4)
	h.applyLog(99)
	h.sendOnce()
	if err := h.s.Status().Err; !errors.Is(err, settle.ErrCheckpoint) {
		t.Fatalf("the status has the error %v, want %v", err, settle.ErrCheckpoint)
	}
	h.expectExact()
}

// A payment whose escrow was never opened has nothing on the ledger to show that it is due.
func TestRangeWaitsForExpiringPayment(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.switchRules()
	h.complete("alone", "", 3, 4)
	h.beginPipeline("p")
	h.complete("held", "p", 5, 6)
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.applyLog(99)
	for range 60 {
		h.sendOnce()
		var parts []ledger.Checked
		for _, tx := range h.chain.pool {
			if actions := tx.Body().Actions; len(actions) == 1 && actions[0].GetRangeSettlement() != nil {
				parts = append(parts, tx)
			}
		}
		h.chain.pool = parts
		h.chain.block()
		h.follow()
	}
	h.replaceFile(nil)
	h.expectExact()
}

func TestNewValidatorCausesTheBlockThatItAwaits(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.conf.AwaitsBlock = func() bool { return h.chain.codes[ledgerv1.ReceiptCode_RECEIPT_CODE_OK] == 0 }
	h.start()
	for range 10 {
		h.clock = h.clock.Add(freshMargin)
		h.step()
	}
	if n := h.chain.submits; n != 1 {
		t.Fatalf("%d transactions were submitted, want 1", n)
	}
}

func TestNewStateCausesBlockOnIdleLedger(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.complete("j", "", 3, 4)
	h.clock = time.Now().Add(2 * freshMargin)
	h.storage.file = nil
	h.start()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for r, err := range h.log.ReadAll(t.Context(), 0, filter()) {
		must(t, err)
		if h.s.Apply(ctx, []events.Record{r}, r.Pos) == nil || !h.s.Status().Stale {
			t.Fatal("Apply did not wait for a recent block")
		}
		break
	}
	for range 5 {
		h.sendOnce()
	}
	if len(h.chain.pool) != 1 {
		t.Fatalf("%d transactions were submitted, want 1", len(h.chain.pool))
	}
	h.chain.block()
	h.expectExact()
}
