package settlement

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// forgetJobs makes so many blocks that the ledger deletes its records of the jobs that were paid alone.
func (h *history) forgetJobs() {
	h.clock = h.clock.Add(time.Second)
	for range h.chain.State().Params().EvidenceBlocks + 2 {
		h.chain.block()
	}
}

func TestSwitchIgnoresRecordsOfOtherApplications(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.conf.Owns = func(stream string) bool { return stream != "library-42" }
	h.start()
	h.write("library-42", &eventv1.ResultReturned{})
	h.complete("alone", "", 3, 4)
	h.settleAll()
	h.switchRules()
	h.complete("in a range", "", 3, 4)
	h.settleAll()
	h.replaceFile(nil)
	h.expectExact()
}

func TestBranchThatWasLeftBeforeSwitchIsNotPaidAgain(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.complete("a", "", 3, 4)
	older := h.backup()
	h.complete("b", "", 3, 4)
	h.settleAll()
	h.submit("open", "")
	h.work("open", 5, honest)
	newer := h.backup()
	h.restoreFrom(older)
	h.switchRules()
	h.complete("c", "", 3, 4)
	h.settleAll()
	h.forgetJobs()
	h.restoreFrom(newer)
	h.finishJob("open", 6)
	h.expectExact()
	h.replaceFile(nil)
	h.expectExact()
	if open := h.s.Status().Open; open != 0 {
		t.Errorf("%d jobs are still open", open)
	}
}

func TestJobInBackupOutlastsTheRecordOfItsPayment(t *testing.T) {
	for _, switches := range []bool{false, true} {
		h := newHistory(t, t.TempDir(), false)
		h.submit("j", "")
		h.work("j", 3, honest)
		backup := h.backup()
		h.finishJob("j", 3)
		h.settleAll()
		h.clock = time.Now() // The following records are newer than the state.
		h.restoreFrom(backup)
		h.settleAll()
		if switches {
			h.switchRules()
			h.complete("other", "", 3, 4)
			h.settleAll()
		}
		h.forgetJobs()
		h.follow()
		if switches {
			h.replaceFile(nil)
		}
		h.finishJob("j", 6)
		h.expectExact()
	}
}

func TestStateThatIsOlderThanTheRecordsOfJobsOpens(t *testing.T) {
	h := newRangeHistory(t)
	h.complete("a", "", 3, 4)
	h.settleAll()
	old := h.storage.file
	h.complete("b", "", 3, 4)
	h.settleAll()
	h.forgetJobs()
	h.replaceFile(old)
	h.complete("c", "", 3, 4)
	h.expectExact()
}

func TestIdleStateStaysCurrent(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.forgetJobs()
	h.follow()
	must(t, h.s.Close())
	h.start()
	h.complete("j", "", 3, 4)
	h.expectExact()
}

func TestResumedPipelineOutlastsTheRecordsOfItsPayments(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.beginPipeline("p")
	h.complete("a", "p", 3, 4)
	h.add("pipeline-p", &eventv1.PipelineFailed{})
	h.settleAll()
	h.add("pipeline-p", &eventv1.PipelineResumed{})
	h.replaceFile(nil)
	h.settleAll()
	h.forgetJobs()
	h.follow()
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.expectExact()
}

func TestStateIsLostDuringFirstPipeline(t *testing.T) {
	h := newRangeHistory(t)
	h.beginPipeline("p")
	h.complete("held", "p", 3, 4)
	h.settleAll()
	h.forgetJobs()
	h.replaceFile(nil)
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.expectExact()
}

func TestLostStateHasPaymentInFlightAtSwitch(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.complete("a", "", 3, 4)
	h.applyLog(99)
	h.sendOnce()
	late := h.chain.pool
	h.chain.pool = nil
	h.switchRules()
	h.complete("b", "", 3, 4)
	h.replaceFile(nil)
	h.applyLog(99)
	h.sendOnce()
	h.chain.pool = append(late, h.chain.pool...)
	h.expectExact()
}

// The state of an earlier release does not say which branch its log is in.
func TestUpgradedStateFindsItsBranch(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.restore(0)
	h.complete("alone", "", 3, 4)
	h.settleAll()
	header, encoded, err := decodeFile(h.storage.file)
	must(t, err)
	state := new(ledgerv1.SettlerState)
	must(t, proto.Unmarshal(encoded, state))
	state.RestoredUs = 0
	encoded, err = proto.Marshal(state)
	must(t, err)
	h.replaceFile(header.encode(encoded))
	h.switchRules()
	h.complete("kept", "", 3, 4)
	backup := h.backup()
	h.complete("lost", "", 3, 4)
	h.settleAll()
	if h.chain.State().Cursor(pub(0)) == nil {
		t.Fatal("no range was paid")
	}
	h.restoreFrom(backup)
	h.expectExact()
}

func TestTransferIsInFlightAtSwitch(t *testing.T) {
	for _, lost := range []bool{false, true} {
		h := newHistory(t, t.TempDir(), false)
		h.complete("j", "", 3, 4)
		h.settleAll()
		h.restore(0)
		h.complete("j", "", 7, 8)
		late := h.sendLate()
		h.switchRules()
		h.complete("other", "", 3, 4)
		if lost {
			h.replaceFile(nil)
		}
		for range 5 {
			h.applyLog(99)
			h.step()
		}
		h.chain.pool = append(late, h.chain.pool...)
		h.expectExact()
	}
}

func TestSwitchNumbersHeldPages(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.beginPipeline("p")
	for n := range 600 {
		h.submit(fmt.Sprint("j", n), "p")
		h.unsignedResults(fmt.Sprint("j", n), n%7)
		h.verify(fmt.Sprint("j", n), 0)
	}
	h.settleAll()
	h.switchRules()
	h.complete("other", "", 3, 4)
	h.settleAll()
	h.start()
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.expectExact()
	h.expectAccounted()
	h.replaceFile(nil)
	h.expectExact()
}

// With Ahead, the payments of single jobs must outlast the ledger's records of those jobs.
func TestOldJobsWithEscrowsArePaidOnce(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.complete("before the switch", "", 3, 4)
	h.settleAll()
	h.switchRules()
	h.complete("after the switch", "", 3, 4)
	h.settleAll()
	h.complete("last", "", 3, 4)
	h.settleAll()
	h.complete("unpaid", "", 3, 4)
	h.forgetJobs()
	h.replaceFile(nil)
	h.expectExact()
}
