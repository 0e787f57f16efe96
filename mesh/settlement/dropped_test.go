package settlement

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/claim"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// drop drops jobs, whether or not they are paid. The history keeps their entries, as a backup does.
func (h *history) drop(jobs ...string) {
	h.add(actors.HorizonAddress.Stream(), &eventv1.HorizonMoved{Jobs: jobs})
}

// repeatDrop appends a fact to the log, and makes the drop that it announces.
func (h *history) repeatDrop(moved *eventv1.HorizonMoved) {
	ctx := context.Background()
	old, err := logread.Horizon(ctx, h.log)
	must(h.t, err)
	base := &eventv1.HistoryBase{Number: old.GetNumber() + 1, Position: old.GetPosition()}
	d := events.Drop{Number: base.Number}
	revisions := map[string]uint64{}
	var run []events.Record
	var after events.Position
	endRun := func() {
		if slices.ContainsFunc(run, func(r events.Record) bool { return !r.IsGap() }) {
			d.Gaps = append(d.Gaps, h.gapOf(after, run))
			base.Position = max(base.Position, uint64(run[len(run)-1].Pos))
		}
		run = nil
	}
	for r, err := range h.log.ReadAll(ctx, 0, events.Filter{}) {
		must(h.t, err)
		job, _ := cutJob(r.Stream)
		switch {
		case slices.Contains(moved.Jobs, job):
			revisions[r.Stream]++
		case !r.IsGap():
			endRun()
			after = r.Pos
			continue
		}
		run = append(run, r)
	}
	endRun()
	for stream, n := range revisions {
		d.Cuts = append(d.Cuts, events.Cut{Stream: stream, Keep: n, Whole: true})
	}
	d.Base, err = logread.EncodeBase(base, nil)
	must(h.t, err)
	must(h.t, h.log.Drop(ctx, d))
	h.write(actors.HorizonAddress.Stream(), moved)
}

// gapOf returns the gap that replaces consecutive records and gaps. It has no hashes.
func (h *history) gapOf(after events.Position, run []events.Record) events.Gap {
	results := new(eventv1.DroppedResults)
	for _, r := range run {
		if r.IsGap() {
			next, err := settle.ParseDropped(r.Data)
			must(h.t, err)
			settle.JoinDropped(results, next)
			continue
		}
		fact, err := events.Decode(r)
		must(h.t, err)
		settle.NoteDropped(results, r.Stream, fact)
	}
	data, err := proto.Marshal(&eventv1.HistoryGap{Heights: make([]byte, 1+results.Count), Results: results})
	must(h.t, err)
	last := run[len(run)-1]
	return events.Gap{After: after, Last: last.Pos, Time: last.Time, Data: data}
}

// endedJobs returns the jobs in the log that could have been deleted by a position, sorted.
func (h *history) endedJobs(by events.Position) []string {
	pipelines := map[string]string{} // by job
	completed := map[string]bool{"": true}
	late := map[string]bool{}
	for r, err := range h.log.ReadAll(context.Background(), 0, events.Filter{}) {
		must(h.t, err)
		job, _ := cutJob(r.Stream)
		late[job] = r.Pos > by
		switch fact, _ := events.Decode(r); f := fact.(type) {
		case *eventv1.JobSubmitted:
			pipelines[job] = f.Spec.Pipeline
		case *eventv1.PipelineCompleted:
			completed[strings.TrimPrefix(r.Stream, "pipeline-")] = r.Pos <= by
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(pipelines)), func(job string) bool {
		_, open := h.open[job]
		return open || late[job] || !completed[pipelines[job]]
	})
}

// droppableJobs returns the ended jobs that the Settlement does not need.
func (h *history) droppableJobs() (jobs []string) {
	h.t.Helper()
	debts, err := h.s.Debts(context.Background())
	if errors.Is(err, ErrCatchingUp) {
		return nil
	}
	must(h.t, err)
	ended := h.endedJobs(debts.Position)
	unpaid, err := debts.Unpaid(context.Background(), ended)
	must(h.t, err)
	for i, job := range ended {
		if !unpaid[i] {
			jobs = append(jobs, job)
		}
	}
	return jobs
}

// dropRandomJobs drops some of the jobs that may be dropped.
func (h *history) dropRandomJobs(t *rapid.T) {
	// These histories are too short for the ledger to forget a settlement, and use no ID again after its drop.
	settled := h.s.settlerConfig.Settled
	h.s.settlerConfig.Settled = nil
	jobs := h.droppableJobs()
	h.s.settlerConfig.Settled = settled
	jobs = slices.DeleteFunc(jobs, func(string) bool { return rapid.IntRange(0, 3).Draw(t, "stays") == 3 })
	if len(jobs) == 0 {
		return
	}
	for _, e := range h.entries {
		job, _ := cutJob(e.stream)
		f, dispatched := e.fact.(*eventv1.AssignmentDispatched)
		if !dispatched || !slices.Contains(jobs, job) {
			continue
		}
		r := result{job, string(f.Worker)}
		if h.due[r] && h.paid[r] == 0 {
			t.Fatalf("job %s may be dropped, but worker %.4x is not paid", job, r.worker)
		}
	}
	h.drop(jobs...)
	h.expectWholeNumbers()
}

// expectWholeNumbers checks that a new Settler numbers the results in the log as it does those of the whole history.
func (h *history) expectWholeNumbers() {
	h.t.Helper()
	set := h.chain.State().Resolved(pub(0))
	config := settle.Config{Chain: chainID, Sender: pub(0), Resolved: func() *ledger.Resolved { return set }}
	stateAfter := func(read func(*settle.Settler)) *ledgerv1.SettlerState {
		s, err := settle.New(config)
		must(h.t, err)
		census, err := s.NewCensus(set, nil)
		must(h.t, err)
		_, err = s.StartRanges(census, nil, nil)
		must(h.t, err)
		read(s)
		encoded, err := s.Encode()
		must(h.t, err)
		state := new(ledgerv1.SettlerState)
		must(h.t, proto.Unmarshal(encoded, state))
		return state
	}
	want := stateAfter(func(s *settle.Settler) {
		for i, e := range h.entries {
			s.Pass(events.Position(i+1), e.stream, e.fact)
		}
	})
	got := stateAfter(func(s *settle.Settler) {
		for r, err := range h.log.ReadAll(context.Background(), 0, filter()) {
			must(h.t, err)
			if !r.IsGap() {
				fact, err := events.Decode(r)
				must(h.t, err)
				s.Pass(r.Pos, r.Stream, fact)
				continue
			}
			gap, err := settle.ParseDropped(r.Data)
			must(h.t, err)
			must(h.t, s.HearGap(r.Pos, gap))
		}
	})
	if !proto.Equal(got.Ranges, want.Ranges) || got.VerdictUs != want.VerdictUs {
		h.t.Fatalf("the log gives %v at %d, and the whole history %v at %d", got.Ranges, got.VerdictUs, want.Ranges, want.VerdictUs)
	}
}

// idle logs a record that settlement does not read, and skips it as the projection runner does.
func (h *history) idle() {
	h.write("worker-idle", &eventv1.WorkerDisconnected{})
	h.applyLog(1 << 20)
	head, err := h.log.Head(context.Background())
	must(h.t, err)
	must(h.t, h.s.Apply(context.Background(), nil, head))
}

// expectDroppable checks which jobs may be dropped after an idle moment.
func (h *history) expectDroppable(want ...string) {
	h.t.Helper()
	h.idle()
	if got := h.droppableJobs(); !slices.Equal(got, want) {
		h.t.Fatalf("the jobs %q may be dropped, want %q", got, want)
	}
}

func TestJobStaysUntilItsRangeIsExecuted(t *testing.T) {
	h := newRangeHistory(t)
	h.complete("paid", "", 3, 4)
	h.settleAll()
	for n := range 520 { // Most of their verdicts are in a page.
		h.unsignedJob(n)
	}
	h.expectDroppable("paid")
	late := h.sendLate()
	h.complete("next", "", 3, 4)
	h.expectDroppable("paid")
	h.chain.pool = late
	h.settleAll()
	h.expectDroppable(h.endedJobs(1 << 40)...)
}

func TestHeldPaymentsKeepTheirJobs(t *testing.T) {
	h := newRangeHistory(t)
	h.beginPipeline("p")
	for n := range 520 {
		job := fmt.Sprint("j", n)
		h.submit(job, "p")
		h.unsignedResults(job, n)
		h.verify(job, 0)
	}
	h.complete("paid", "", 3, 4)
	h.settleAll()
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.expectDroppable("paid")
	h.drop("paid")
	h.replaceFile(nil)
	h.expectExact()
	h.expectDroppable(h.endedJobs(1 << 40)...)
}

func TestJobStaysWhileTheLedgerHasItsEscrowOrSettlement(t *testing.T) {
	h := newHistory(t, t.TempDir(), true)
	h.submit("cancelled", "")
	h.complete("paid", "", 3, 4)
	h.settleAll()
	h.add("job-cancelled", &eventv1.JobCancelled{})
	h.expectDroppable()
	h.step()
	h.expectDroppable()
	h.settleAll()
	h.expectDroppable("cancelled")
	h.forgetJobs()
	h.follow()
	h.expectDroppable("cancelled", "paid")
}

func TestJobStaysWhileItsSlashAwaitsTheReferee(t *testing.T) {
	h := newRangeHistory(t)
	h.s.settlerConfig.SlashOnQuorum = false
	must(t, h.s.Recover(t.Context()))
	h.submit("j", "")
	for worker, fuel := range []uint64{honest, honest, honest, wrongFuel} {
		h.work("j", 3+worker, fuel)
	}
	h.verify("j", 1)
	h.settleAll()
	h.forgetJobs()
	h.follow()
	h.expectDroppable()
	h.s.settler.Confirm("j", [32]byte{})
	h.expectDroppable("j")
}

func TestCensusCountsDroppedResults(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.complete("paid", "", 3, 4)
	h.beginPipeline("p")
	h.complete("held", "p", 5, 6)
	h.submit("cancelled", "")
	h.work("cancelled", 3, honest)
	h.add("job-cancelled", &eventv1.JobCancelled{})
	whole := h.backup()
	h.settleAll()
	h.forgetJobs()
	h.follow()
	h.expectDroppable("paid")
	h.drop("paid")
	h.switchRules()
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.expectExact()
	h.expectAccounted()
	if paid := h.s.Status().Paid; paid != 2 {
		t.Errorf("the state has paid %d jobs, want 2", paid)
	}
	h.restoreFrom(whole)
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.expectExact()
}

func TestLedgerIsJoinedAfterHistoryWasDropped(t *testing.T) {
	h := newRangeHistory(t)
	h.complete("dropped", "", 3, 4)
	h.complete("kept", "", 3, 4)
	whole := h.backup()
	h.drop("dropped")
	unpaid := func(r result, _ bool) bool { return r.job == "dropped" }
	maps.DeleteFunc(h.due, unpaid)
	h.replaceFile(nil)
	h.expectExact()
	h.expectAccounted()
	h.restoreFrom(whole)
	maps.DeleteFunc(h.due, unpaid)
	h.expectExact()
}

func TestCurrentStateOutlastsDropsAndOldOneIsReplaced(t *testing.T) {
	h := newRangeHistory(t)
	h.complete("a", "", 3, 4)
	h.settleAll()
	old := h.storage.file
	h.complete("b", "", 3, 4)
	h.settleAll()
	h.expectDroppable("a", "b")
	h.drop("a", "b")
	h.start()
	if err := h.s.Reset(t.Context()); !errors.Is(err, ErrRebuild) || h.s.Status().Paid != 2 {
		t.Fatalf("the current state was replaced: %v, %+v", err, h.s.Status())
	}
	h.complete("c", "", 3, 4)
	h.replaceFile(old)
	if _, err := h.s.Debts(t.Context()); !errors.Is(err, ErrCatchingUp) {
		t.Fatalf("a state before the horizon allows drops: %v", err)
	}
	h.expectExact()
}

func TestOldStateThatOwesDroppedJobIsReplaced(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.complete("dropped", "", 3, 4)
	h.submit("open", "")
	h.work("open", 3, honest)
	h.applyLog(1 << 20)
	must(t, h.s.store())
	old := h.storage.file
	h.settleAll()
	h.drop("dropped")
	h.switchRules()
	h.replaceFile(old)
	h.applyLog(1 << 20)
	h.finishJob("open", 3)
	h.expectExact()
	h.expectAccounted()
}

func TestStateWithoutRangesOutlastsDropOfPaidJob(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.complete("dropped", "", 3, 4)
	h.submit("open", "")
	h.work("open", 3, honest)
	h.settleAll()
	must(t, h.s.store())
	position := h.s.Position()
	h.drop("dropped")
	h.start()
	if got := h.s.Position(); got != position {
		t.Fatalf("the state is at position %d after the start, want %d", got, position)
	}
}

func TestRebuildThatIsOvertakenStartsAgain(t *testing.T) {
	h := newRangeHistory(t)
	h.complete("a", "", 3, 4)
	h.settleAll()
	h.complete("b", "", 3, 4)
	h.expectDroppable("a")
	must(t, h.s.Recover(t.Context()))
	h.applyLog(3)
	if _, err := h.s.Debts(t.Context()); !errors.Is(err, ErrCatchingUp) {
		t.Fatalf("a state before the last limit allows drops: %v", err)
	}
	h.drop("a")
	h.expectExact()
	h.replaceFile(nil)
	h.expectExact()
}

// newUnrecordedHistory returns a history whose log has lost paid results without a restore. The job "first" follows.
func newUnrecordedHistory(t *testing.T) *history {
	h := newRangeHistory(t)
	h.complete("before", "", 3, 4)
	kept := len(h.entries)
	h.complete("lost", "", 3, 4)
	h.complete("lost too", "", 3, 4)
	h.settleAll()
	h.rewriteLog(kept)
	for _, job := range []string{"first", "second", "third"} {
		h.complete(job, "", 7, 8)
	}
	h.replaceFile(nil)
	h.expectExact()
	return h
}

func TestFirstJobOfUnrecordedBranchStays(t *testing.T) {
	h := newUnrecordedHistory(t)
	h.expectDroppable("before", "second", "third")
	h.drop("before", "second")
	h.expectWholeNumbers()
	h.replaceFile(nil)
	h.expectExact()
}

func TestStateWithoutTheJobOfUnrecordedBranchIsReplaced(t *testing.T) {
	h := newUnrecordedHistory(t)
	must(t, h.s.store())
	header, encoded, err := decodeFile(h.storage.file)
	must(t, err)
	state := new(ledgerv1.SettlerState)
	must(t, proto.Unmarshal(encoded, state))
	state.Ranges.Numbering.Branches[1].Job = ""
	encoded, err = proto.Marshal(state)
	must(t, err)
	h.replaceFile(header.encode(encoded))
	debts, err := h.s.Debts(t.Context())
	must(t, err)
	if _, err := debts.Unpaid(t.Context(), []string{"first"}); !errors.Is(err, settle.ErrCheckpoint) {
		t.Fatalf("got %v, want %v", err, settle.ErrCheckpoint)
	}
	h.expectExact()
	h.expectDroppable("before", "second", "third")
}

func TestGapThatContradictsTheLedgerStopsPayments(t *testing.T) {
	for _, jobs := range [][]string{{"first"}, {"first", "second"}} {
		h := newUnrecordedHistory(t)
		h.drop(jobs...)
		h.replaceFile(nil)
		for range 3 {
			if err := h.apply(99); !errors.Is(err, settle.ErrGap) || !errors.Is(h.s.Status().Err, settle.ErrGap) {
				t.Fatalf("without %q, Apply returns %v, and the status has %v", jobs, err, h.s.Status().Err)
			}
			h.step()
		}
		h.expectPaidOnce()
	}
}

// An orchestrator that has left its ledger drops history without asking a Settlement.
func TestGapThatHidesUnrecordedBranchStopsPayments(t *testing.T) {
	h := newUnrecordedHistory(t)
	h.complete("fourth", "", 7, 8)
	h.expectExact()
	h.drop("before", "first", "second", "third")
	h.replaceFile(nil)
	for range 3 {
		if err := h.apply(99); !errors.Is(err, settle.ErrGap) {
			t.Errorf("Apply returns %v, want %v", err, settle.ErrGap)
		}
		h.step()
	}
	h.expectPaidOnce()
}

func TestRestoreReopensDroppedJobWithoutVerdict(t *testing.T) {
	h := newRangeHistory(t)
	h.complete("before", "", 3, 4)
	h.settleAll()
	h.submit("cancelled", "")
	h.work("cancelled", 3, honest)
	backup := h.backup()
	h.add("job-cancelled", &eventv1.JobCancelled{})
	h.expectDroppable("before")
	h.complete("after", "", 3, 4)
	h.settleAll()
	h.expectDroppable("after", "before", "cancelled")
	h.drop("after", "before", "cancelled")
	h.replaceFile(nil)
	h.complete("last", "", 3, 4)
	h.expectExact()
	h.expectAccounted()
	h.restoreFrom(backup)
	h.finishJob("cancelled", 6)
	h.expectExact()
}

func TestRepeatedPipelineDistrustsNobody(t *testing.T) {
	h := newRangeHistory(t)
	h.beginPipeline("p")
	h.add("pipeline-p", &eventv1.WorkersDistrusted{Workers: [][]byte{pub(4)}}, &eventv1.PipelineCompleted{})
	h.settleAll()
	h.beginPipeline("p")
	h.complete("j", "p", 3, 4)
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.expectExact()
}

func TestPaymentsNameTheirRun(t *testing.T) {
	for _, ranges := range []bool{false, true} {
		h := newHistory(t, t.TempDir(), false)
		if ranges {
			h.switchRules()
		}
		// Each payment is compared with a receipt of either run.
		var sameRun []func(*workerv1.RecordedResult) bool
		var alone []*ledgerv1.Decision
		h.chain.onAction = func(a *ledgerv1.Action) {
			h.count(a)
			if d := a.GetTaskVerified().GetDecision(); d != nil {
				alone = append(alone, d)
				sameRun = append(sameRun, func(r *workerv1.RecordedResult) bool { return claim.SameRun(nil, r, d, 0) })
			}
			if part := a.GetRangeSettlement(); part.GetPages() > 0 {
				list, err := h.s.Verdicts([32]byte(part.Root))
				must(t, err)
				encoded, err := h.s.Verdicts([32]byte(list))
				must(t, err)
				page, err := claim.DecodePage(encoded)
				must(t, err)
				sameRun = append(sameRun, func(r *workerv1.RecordedResult) bool { return claim.SameRunInRange(nil, r, page.Verdicts[0], 0) })
			}
		}
		for run := range 2 {
			f := submitted("j")
			f.AtUs = int64(100 + run)
			h.add("job-j", f)
			h.work("j", 3+2*run, honest)
			h.finishJob("j", 3+2*run)
			h.expectExact()
			h.forgetJobs()
			h.follow()
			h.expectDroppable("j")
			h.drop("j")
		}
		if len(sameRun) != 2 {
			t.Fatalf("%d payments, want 2", len(sameRun))
		}
		for paid, same := range sameRun {
			for run := range 2 {
				if got := same(&workerv1.RecordedResult{SubmittedUs: int64(100 + run)}); got != (run == paid) {
					t.Errorf("with ranges %t, the payment of run %d matches run %d: %t", ranges, paid, run, got)
				}
			}
		}
		for run, d := range alone {
			// Earlier releases see only the bit.
			if bit := d.PolicyVersion&uint64(offer.Forfeit) != 0; bit != (run == 1) || offer.Forfeit.In(d) {
				t.Errorf("the payment of run %d is %v", run, d)
			}
		}
	}
}

func TestIDOfDroppedJobIsPaidAgain(t *testing.T) {
	h := newRangeHistory(t)
	h.beginPipeline("p")
	h.complete("held", "p", 5, 6)
	h.submit("dead", "")
	h.add("job-dead", &eventv1.JobDeadLettered{})
	delete(h.open, "dead")
	h.complete("corrected", "", 3, 4)
	h.settleAll()
	h.add("job-corrected", &eventv1.TaskVerified{Basis: referee, Corrects: true})
	h.expectDroppable("corrected", "dead")
	h.drop("corrected", "dead")
	h.complete("dead", "", 7, 8)
	h.complete("corrected", "p", 7, 8)
	h.add("pipeline-p", &eventv1.PipelineCompleted{})
	h.expectExact()
}
