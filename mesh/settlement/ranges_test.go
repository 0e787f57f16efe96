package settlement

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/claim"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// result identifies a result by its job and its worker's key.
type result struct{ job, worker string }

// history is a scene whose log can be restored or copied, and that tracks the payment of each result.
type history struct {
	*scene
	entries []entry
	ticks   int64               // the number of calls of tick
	skew    int64               // the error of the clock, in microseconds
	open    map[string][]string // the workers that have returned a result, by open job
	due     map[result]bool     // the results of the log's verdicts
	paid    map[result]int
	locks   map[string]result // by the name of the escrow that marks a transfer for the result
}

// entry is a fact in the log.
type entry struct {
	stream string
	fact   events.Fact
}

func newHistory(t fatal, dir string, ahead bool) *history {
	h := &history{open: map[string][]string{}, due: map[result]bool{}, paid: map[result]int{}, locks: map[string]result{}}
	h.scene = newScene(t, 100_000_000, func(c *Config) {
		c.File = filepath.Join(dir, "settlement")
		c.Ahead = ahead
	}, slashOnQuorum)
	h.chain.onAction = h.count
	return h
}

// count records the results that an executed action pays. It compares a range with its verdicts.
func (h *history) count(a *ledgerv1.Action) {
	d := a.GetTaskVerified().GetDecision()
	for _, r := range d.GetAgreeing() {
		h.paid[result{d.Job, string(r.Worker)}]++
	}
	if r, ok := h.locks[a.GetJobEscrow().GetJob()]; ok {
		h.paid[r]++
	}
	part := a.GetRangeSettlement()
	if part == nil {
		return
	}
	list, err := h.s.Verdicts([32]byte(part.Root))
	must(h.t, err)
	owed := map[string]uint64{}
	for hash := range slices.Chunk(list, sha256.Size) {
		encoded, err := h.s.Verdicts([32]byte(hash))
		must(h.t, err)
		page, err := claim.DecodePage(encoded)
		must(h.t, err)
		for _, v := range page.Verdicts {
			for _, worker := range v.Workers {
				if _, covered := claim.PayeeOf(part, worker); covered {
					h.paid[result{v.Job, string(worker)}]++
					owed[string(worker)] += v.Price
				}
			}
		}
	}
	amounts := map[string]uint64{}
	for _, p := range part.Payees {
		amounts[string(p.Worker)] = p.Amount
	}
	if !maps.Equal(amounts, owed) {
		h.t.Fatalf("part %d pays other amounts than its verdicts promise", part.Sequence)
	}
}

func (h *history) add(stream string, facts ...events.Fact) {
	for _, f := range facts {
		h.entries = append(h.entries, entry{stream, f})
		if moved, ok := f.(*eventv1.HorizonMoved); ok {
			h.repeatDrop(moved)
			continue
		}
		h.write(stream, f)
		job, isJob := cutJob(stream)
		switch f := f.(type) {
		case *eventv1.JobSubmitted:
			h.open[job] = nil
		case *eventv1.AssignmentDispatched:
			h.open[job] = append(h.open[job], string(f.Worker))
			lock := sha256.Sum256(binary.BigEndian.AppendUint64([]byte(job+string(f.Worker)), f.Token))
			h.locks[fmt.Sprintf("%s%.16x", settle.LockPrefix, lock)] = result{job, string(f.Worker)}
		case *eventv1.TaskVerified:
			for _, slot := range f.Agreeing {
				h.due[result{job, h.open[job][slot]}] = isJob
			}
			delete(h.open, job)
		case *eventv1.JobCancelled:
			delete(h.open, job)
		}
	}
}

// cutJob returns the job of a job's or a slot's stream, and whether it is the former.
func cutJob(stream string) (job string, isJob bool) {
	if id, ok := bytes.CutPrefix([]byte(stream), []byte(actors.AssignmentType+"-")); ok {
		job, _, _ = actors.ParseSlotID(string(id))
		return job, false
	}
	return string(bytes.TrimPrefix([]byte(stream), []byte("job-"))), true
}

// submit logs a job. If pipeline is set, that has a bound.
func (h *history) submit(job, pipeline string) {
	f := submitted(job)
	if pipeline != "" {
		f.Spec.Pipeline = pipeline
		f.Spec.Sampling = eventv1.Sampling_SAMPLING_BOUNDED
	}
	h.add("job-"+job, f)
}

func (h *history) work(job string, worker int, fuel uint64) {
	slot := uint32(len(h.open[job]))
	facts := worked(job, slot, worker, fuel)
	facts[0].(*eventv1.AssignmentDispatched).AckDeadlineUs = h.tick()
	h.add(actors.SlotAddress(job, slot).Stream(), facts...)
}

// tick returns the time of a new dispatch, verdict or restore.
func (h *history) tick() int64 {
	h.ticks++
	return h.ticks + h.skew
}

// verify logs a verdict in which all results agree, except the given number of last ones.
func (h *history) verify(job string, wrong int) {
	v := verdict()
	v.AtUs = h.tick()
	v.Agreeing = nil
	for slot := range len(h.open[job]) {
		if slot < len(h.open[job])-wrong {
			v.Agreeing = append(v.Agreeing, uint32(slot))
		} else {
			v.Contradicted = append(v.Contradicted, uint32(slot))
		}
	}
	h.add("job-"+job, v)
}

// complete logs a job that the given workers compute.
func (h *history) complete(job, pipeline string, workers ...int) {
	h.submit(job, pipeline)
	for _, w := range workers {
		h.work(job, w, honest)
	}
	h.verify(job, 0)
}

func (h *history) beginPipeline(id string) {
	h.add("pipeline-"+id, &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Sample: &eventv1.SampleSpec{MaxWrongPerMillion: 1000}}})
}

// switchRules adds the switch to version 2 to the next block.
func (h *history) switchRules() {
	body, err := proto.Marshal(&ledgerv1.RulesChangeBody{Version: uint32(ledger.RulesPerWorker)})
	must(h.t, err)
	approval := &ledgerv1.ValidatorSignature{Validator: pub(0), Signature: ed25519.Sign(keys[0], seal.RulesText(chainID, body))}
	c, err := ledger.Check(chainID, ledger.Sign(&ledgerv1.Transaction{
		ChainId: chainID, Sender: pub(20), Salt: make([]byte, 16), ValidUntil: h.chain.State().Height() + 1,
		Actions: []*ledgerv1.Action{{Kind: &ledgerv1.Action_RulesChange{RulesChange: &ledgerv1.RulesChange{
			Body: body, Approvals: []*ledgerv1.ValidatorSignature{approval},
		}}}},
	}, keys[20]))
	must(h.t, err)
	h.chain.pool = append(h.chain.pool, c)
	h.chain.block()
}

// replaceFile restarts with another state file, or with none. A block is made meanwhile.
func (h *history) replaceFile(file []byte) {
	h.chain.block()
	h.storage.file = file
	h.start()
}

// rewriteLog replaces the log by a copy of its first n facts, at other positions.
func (h *history) rewriteLog(n int) {
	kept := h.entries[:n]
	h.log = memlog.New()
	h.conf.Log = h.log
	h.entries = nil
	clear(h.open)
	clear(h.due)
	for range 1 + h.cmds%5 {
		h.write("pipeline-padding", &eventv1.StageStarted{})
	}
	for _, e := range kept {
		h.add(e.stream, e.fact)
	}
}

// restore restarts from a backup that has the first n facts.
func (h *history) restore(n int) {
	h.rewriteLog(n)
	h.add("deployment-restores", &eventv1.DeploymentRestored{AtUs: h.tick()})
	h.replaceFile(nil)
}

func (h *history) backup() []entry { return slices.Clone(h.entries) }

// restoreFrom restarts from a backup, which may belong to another branch of the log.
func (h *history) restoreFrom(backup []entry) {
	h.entries = backup
	h.restore(len(backup))
}

// recoverIfLost does what the projection runner does.
func (h *history) recoverIfLost() {
	select {
	case <-h.s.Lost():
		must(h.t, h.s.Recover(context.Background()))
		h.chain.block()
	default:
	}
}

// applyUnlessFull is like applyLog, but returns false instead of blocking.
func (h *history) applyUnlessFull(n int) bool {
	if h.s.full() {
		return false
	}
	h.applyLog(n)
	return true
}

// settleAll runs until nothing is pending.
func (h *history) settleAll() {
	h.t.Helper()
	for quiet, round := 0, 0; quiet < 3; round++ {
		h.recoverIfLost()
		read := h.applyUnlessFull(1 << 20)
		must(h.t, h.s.recoverEscrows(context.Background()))
		h.step()
		quiet++
		if st := h.s.Status(); !read || st.Waiting+st.Sent > 0 || h.s.settler.Releasable() {
			quiet = 0
		}
		if round == 200 {
			h.t.Fatalf("operations are still pending: %+v, refusal %+v", h.s.Status(), h.s.Status().LastRefusal)
		}
	}
}

// expectPaidOnce checks that each result of the log's verdicts was paid, and that none was paid twice.
func (h *history) expectPaidOnce() {
	h.t.Helper()
	for r := range h.due {
		if h.paid[r] == 0 {
			h.t.Fatalf("job %s: worker %.4x was not paid", r.job, r.worker)
		}
	}
	for r, n := range h.paid {
		if n > 1 {
			h.t.Fatalf("job %s: worker %.4x was paid %d times", r.job, r.worker, n)
		}
	}
	if st := h.s.Status(); st.Refused != 0 {
		h.t.Fatalf("the ledger refused %+v", st.LastRefusal)
	}
}

// expectAccounted checks that no result stays open for good, which would keep a bitmap on the ledger. No job
// may be open.
func (h *history) expectAccounted() {
	h.t.Helper()
	encoded, err := h.s.settler.Encode()
	must(h.t, err)
	state := new(ledgerv1.SettlerState)
	must(h.t, proto.Unmarshal(encoded, state))
	set := h.chain.State().Resolved(pub(0))
	for _, b := range state.Ranges.GetNumbering().GetBranches() {
		for index := range b.End.Results {
			bounds, _ := slices.BinarySearch(state.Ranges.Open.Void, b.First+index+1)
			if !set.Has(b.Id, index) && bounds%2 == 0 && !slices.Contains(state.Ranges.Dropped, b.First+index) {
				h.t.Fatalf("result %d is neither resolved nor about to be", b.First+index)
			}
		}
	}
}

// randomWork logs a random step of a job, or of the pipeline with a bound. The worker w has
// returned no result of any job before, except in this history of the log.
func (h *history) randomWork(t *rapid.T, w int) {
	pipeline, failed := "", false
	for _, e := range h.entries {
		switch e.fact.(type) {
		case *eventv1.PipelineSubmitted:
			pipeline = e.stream[len("pipeline-"):]
		case *eventv1.PipelineCompleted:
			pipeline = ""
		case *eventv1.PipelineFailed, *eventv1.PipelineResumed:
			failed = !failed
		}
	}
	// After a restore, the same names are used again.
	name := fmt.Sprint("j", len(h.entries))
	open := slices.Sorted(maps.Keys(h.open))
	switch what := rapid.IntRange(0, 7).Draw(t, "work"); {
	case (what == 0 || what == 5) && failed:
		h.add("pipeline-"+pipeline, &eventv1.PipelineResumed{})
	case what == 5 && pipeline != "":
		h.add("pipeline-"+pipeline, &eventv1.PipelineFailed{})
	case what == 0 && pipeline == "":
		h.beginPipeline("p" + name)
	case what == 0:
		h.add("pipeline-"+pipeline, &eventv1.PipelineCompleted{})
	case what == 1:
		h.submit(name, "")
		h.work(name, w, honest)
		h.work(name, w+1, honest)
		h.work(name, w+2, honest)
		h.work(name, w+3, wrongFuel)
		h.verify(name, 1)
	case what == 2:
		h.submit(name, rapid.SampledFrom([]string{"", pipeline}).Draw(t, "pipeline"))
		h.work(name, w, honest)
	case what == 3 && len(open) > 0:
		h.finishJob(open[0], w)
	case what == 4 && len(open) > 0:
		h.add("job-"+open[0], &eventv1.JobCancelled{})
	default:
		h.complete(name, rapid.SampledFrom([]string{"", pipeline}).Draw(t, "pipeline"), w, w+1)
	}
}

func (h *history) finishJob(job string, w int) {
	h.work(job, w+1, honest)
	h.verify(job, 0)
}

// sendLate sends what is due, and returns the transactions instead of leaving them for the next block.
func (h *history) sendLate() []ledger.Checked {
	h.applyLog(1 << 20)
	h.sendOnce()
	late := h.chain.pool
	h.chain.pool = nil
	return late
}

// backUpBeforeManyOpen returns a backup with an open job, and pays for that job while many others are open.
func (h *history) backUpBeforeManyOpen(job string, w int) []entry {
	h.submit(job, "")
	h.work(job, w, honest)
	backup := h.backup()
	h.openMany()
	h.finishJob(job, w)
	for range 3 {
		h.applyLog(1 << 20)
		h.step()
	}
	return backup
}

// lockBalance submits a job with a large escrow, and then spends all but half the price of a result. The job's
// name sorts last, so it usually stays open.
func (h *history) lockBalance() {
	f := submitted("z")
	f.Spec.FuelLimit = 3_000_000_000
	h.add("job-z", f)
	h.work("z", 2, honest)
	h.settleAll()
	state := h.chain.State()
	account, _ := state.Account(pub(0))
	h.transfer(0, 20, account.Balance-state.Params().Fee-h.conf.Prices.Price(honest)/2)
	h.step()
	if account, _ = h.chain.State().Account(pub(0)); account.Balance >= h.conf.Prices.Price(honest) {
		h.t.Fatalf("the balance is still %d", account.Balance)
	}
}

// TestEveryResultIsPaidOnce mixes work with crashes, failures, the switch of the rules, lost and old state
// files, late transactions, a wrong clock, a lack of funds, dropped history, and restores of any backup.
func TestEveryResultIsPaidOnce(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		must(t, os.RemoveAll(dir))
		h := newHistory(t, dir, rapid.IntRange(0, 3).Draw(t, "ahead") == 0)
		if h.conf.Ahead && rapid.Bool().Draw(t, "poor") {
			h.lockBalance()
		}
		var files [][]byte
		var late []ledger.Checked
		backups := [][]entry{nil}
		switched, worker := false, 2
		drops := rapid.IntRange(0, 3).Draw(t, "drops") < 3
		switchAt := rapid.SampledFrom([]int{0, 0, 8, 20, 40}).Draw(t, "switch")
		for step := range rapid.IntRange(30, 100).Draw(t, "steps") {
			if step == switchAt {
				late = append(late, h.sendLate()...)
				h.switchRules()
				if rapid.Bool().Draw(t, "lose file") {
					h.replaceFile(nil)
				}
				switched = true
			}
			// The product spreads rapid's numbers, which are mostly small, over all steps.
			switch rapid.Uint64().Draw(t, "step") * 0x9e3779b97f4a7c15 >> 32 % 23 {
			case 0, 1, 2, 3, 4:
				h.randomWork(t, worker)
			case 5, 6:
				h.applyLog(rapid.IntRange(1, 30).Draw(t, "facts"))
			case 7:
				h.sendOnce()
			case 8, 9:
				h.applyLog(1 << 20)
				h.step()
			case 10:
				h.chain.block()
				h.follow()
			case 11:
				*rapid.SampledFrom([]*error{&h.storage.before, &h.storage.after, &h.chain.deny}).Draw(t, "fault") = errKill
				h.sendOnce()
				h.storage.before, h.storage.after, h.chain.deny = nil, nil, nil
			case 12:
				late = append(late, h.sendLate()...)
			case 13:
				h.start()
			case 14, 18:
				files = append(files, h.storage.file)
				backups = append(backups, h.backup())
			case 15:
				h.replaceFile(rapid.SampledFrom(append(files, nil)).Draw(t, "file"))
			case 16:
				h.rewriteLog(len(h.entries))
				h.replaceFile(nil)
				files = nil
			case 17, 22:
				if worker < 14 {
					// Without ranges or with Ahead, so many operations would block Apply.
					if switched && !h.conf.Ahead && rapid.IntRange(0, 20).Draw(t, "many open") == 13 {
						backups = [][]entry{h.backUpBeforeManyOpen(fmt.Sprint("last", step), worker)}
					}
					h.restoreFrom(rapid.SampledFrom(backups).Draw(t, "backup"))
					files = nil
					worker += 4
				}
			case 19:
				h.skew = rapid.Int64Range(0, 3).Draw(t, "skew") << 32
			case 20, 21:
				h.applyLog(1 << 20)
				h.chain.pool = append(late, h.chain.pool...)
				late = nil
				h.step()
			}
			h.recoverIfLost()
			if drops && rapid.Bool().Draw(t, "drop") {
				h.dropRandomJobs(t)
				h.recoverIfLost()
			}
		}
		for _, job := range slices.Sorted(maps.Keys(h.open)) {
			h.finishJob(job, worker)
		}
		for _, e := range slices.Clone(h.entries) {
			if _, ok := e.fact.(*eventv1.PipelineSubmitted); ok {
				h.add(e.stream, &eventv1.PipelineCompleted{})
			}
		}
		h.settleAll()
		h.expectPaidOnce()
		h.expectAccounted()
		h.expectWholeNumbers()
		for range 5 {
			h.chain.block()
		}
		if locked := h.chain.State().Supply().Escrows; locked != 0 {
			t.Fatalf("%d micro-units are left in escrow", locked)
		}
	})
}

// unsignedJob logs a job of two workers with made-up keys. A range does not verify their attestations.
func (h *history) unsignedJob(n int) {
	job := fmt.Sprint("j", n)
	h.submit(job, "")
	h.unsignedResults(job, n)
	h.verify(job, 0)
}

// unsignedResults logs two results of a job, from workers whose keys depend on n.
func (h *history) unsignedResults(job string, n int) {
	for slot := range uint32(2) {
		key := sha256.Sum256(binary.BigEndian.AppendUint32(nil, uint32(2*n)+slot))
		output := sha256.Sum256(binary.BigEndian.AppendUint64(nil, honest))
		h.add(actors.SlotAddress(job, slot).Stream(),
			&eventv1.AssignmentDispatched{Attempt: 1, Worker: key[:], Token: 1},
			&eventv1.ResultReturned{
				Attempt: 1, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: honest,
				Output: &eventv1.BlobRef{Sha256: output[:]}, Attestation: make([]byte, ed25519.SignatureSize),
			})
	}
}

func TestRangeOfManyWorkersSurvivesLossBetweenParts(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.switchRules()
	for n := range 1700 {
		h.unsignedJob(n)
	}
	for part := range uint64(2) {
		h.applyLog(1 << 20)
		h.step()
		if c := h.chain.State().Cursor(pub(0)); c.GetSequence() != part+1 || h.s.Status().Waiting == 0 {
			t.Fatalf("after part %d, the cursor is at part %d", part+1, c.GetSequence())
		}
		h.complete(fmt.Sprint("later", part), "", 2, 3)
		h.conf.Prices.PerMegafuel += 1000
		h.replaceFile(nil)
	}
	h.settleAll()
	h.expectPaidOnce()
}

func TestLongPipelineIsPaidInOneRange(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.switchRules()
	h.beginPipeline("p")
	for n := range 1100 {
		h.complete(fmt.Sprint("j", n), "p", 3+n%2)
		h.applyLog(10)
	}
	h.add("pipeline-p", &eventv1.WorkersDistrusted{Workers: [][]byte{pub(4)}})
	h.add("pipeline-p", &eventv1.PipelineFailed{}, &eventv1.PipelineResumed{})
	h.settleAll()
	h.replaceFile(nil)
	h.settleAll()
	h.expectSettled(3, 550)
	h.expectSettled(4, 0)
	if c, st := h.chain.State().Cursor(pub(0)), h.s.Status(); c.GetSequence() != 1 || st.Paid != 550 || st.Forfeited != 550 || st.Held != 0 {
		t.Errorf("%d parts, %+v", c.GetSequence(), st)
	}
}

func TestRangeWaitsForFunds(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.conf.Prices.Least = 60_000_000
	h.start()
	h.switchRules()
	h.complete("j", "", 3, 4)
	h.applyLog(99)
	for range 30 { // The transaction expires meanwhile.
		h.step()
	}
	if st := h.s.Status(); st.Poor == nil || st.Poor.Needed != 120_000_001 || h.chain.submits != 0 {
		t.Fatalf("%d submissions, shortfall %+v", h.chain.submits, st.Poor)
	}
	h.fund(0, 20_000_001)
	h.settleAll()
	h.expectPaidOnce()
}

func TestCorrectedVerdictLeavesOpenRange(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.switchRules()
	h.complete("right", "", 3, 4)
	h.complete("wrong", "", 4, 5)
	h.write("job-wrong", &eventv1.TaskVerified{Corrects: true})
	h.settleAll()
	h.expectSettled(4, 1)
	h.expectSettled(5, 0)
}

func TestRestoreRecoversEscrowsAndPaysRecomputedResults(t *testing.T) {
	for _, rules := range []ledger.Rules{ledger.RulesPerJob, ledger.RulesPerWorker} {
		t.Run(fmt.Sprint("rules ", rules), func(t *testing.T) {
			h := newHistory(t, t.TempDir(), true)
			if rules == ledger.RulesPerWorker {
				h.switchRules()
				h.follow()
			}
			h.submit("paid", "")
			h.work("paid", 3, honest)
			h.submit("unpaid", "")
			backup := len(h.entries)
			h.finishJob("paid", 3)
			h.submit("lost", "")
			h.settleAll()
			if rules == ledger.RulesPerWorker {
				// The node has the state, but not the block that opened the escrows.
				h.chain.blocks[h.chain.State().Escrow(pub(0), "lost").Opened-1].Block.Block.Transactions = h.transactionsWithout("lost")
			}

			h.clock = time.Now() // The following records are newer than the state.
			h.restore(backup)
			h.chain.block()
			h.finishJob("paid", 6)
			h.work("unpaid", 8, honest)
			h.finishJob("unpaid", 8)
			for range 2 {
				h.settleAll()
				h.replaceFile(nil)
			}
			for range 5 {
				h.chain.block()
			}
			if locked := h.chain.State().Supply().Escrows; locked != 0 {
				t.Errorf("%d micro-units are left in escrow", locked)
			}
			price := h.conf.Prices.Price(honest)
			for _, worker := range []int{3, 4, 7, 8, 9} {
				if a, _ := h.chain.State().Account(pub(worker)); a.Balance < price*98/100 || a.Balance > price {
					t.Errorf("worker %d has %d micro-units for one result that costs %d", worker, a.Balance, price)
				}
			}
			// A worker of an earlier release may have a receipt for a lost result of this job.
			h.s.mu.Lock()
			defer h.s.mu.Unlock()
			if d := h.s.decisionsIn(h.chain.State().Settled(pub(0), "unpaid").Height)["unpaid"]; offer.RestoredUs(d) == 0 || !offer.Forfeit.In(d) {
				t.Errorf("the payment after the restore is %v", d)
			}
		})
	}
}

// transactionsWithout returns the transactions of the block that opened a job's escrow, with the job renamed.
func (h *history) transactionsWithout(job string) (txs [][]byte) {
	for _, tx := range h.chain.blocks[h.chain.State().Escrow(pub(0), job).Opened-1].Block.Block.Transactions {
		txs = append(txs, bytes.ReplaceAll(tx, []byte(job), bytes.ToUpper([]byte(job))))
	}
	return txs
}

func TestRangesGrowWithTheLoad(t *testing.T) {
	var timer rangeTimer
	now := time.Unix(1000, 0)
	// run adds jobs ten times a second, and returns the number of ranges and the delay of the last.
	run := func(length time.Duration) (ranges int, delay time.Duration) {
		end := now.Add(length)
		for jobs := uint64(0); now.Before(end) || jobs > 0; now = now.Add(100 * time.Millisecond) {
			if now.Before(end) {
				jobs++
			}
			timer.note(now, jobs)
			if now.Sub(timer.first) > maxRangeWait {
				t.Fatalf("a job has waited %s", now.Sub(timer.first))
			}
			if !now.Before(timer.closeTime(time.Second)) {
				ranges++
				jobs = 0
				timer.note(now, 0)
			}
		}
		return ranges, now.Sub(end)
	}
	if ranges, delay := run(time.Hour); ranges > 70 || delay > quietTime+time.Second {
		t.Errorf("an hour of load: %d ranges, the last after %s", ranges, delay)
	}
	now = now.Add(time.Second)
	if ranges, delay := run(500 * time.Millisecond); ranges != 1 || delay > time.Second {
		t.Errorf("a short run: %d ranges, the last after %s", ranges, delay)
	}
}

func TestVerdictsOfUnpaidAndJustPaidRangesAreKept(t *testing.T) {
	h := newHistory(t, t.TempDir(), false)
	h.switchRules()
	h.s.verdicts.limit = blockBytes
	h.complete("j", "", 3, 4)
	h.applyLog(100)
	h.clock = h.clock.Add(time.Minute)
	h.sendOnce()
	_, names := h.s.settler.UnpaidVerdicts()
	if len(names) != 2 {
		t.Fatalf("%d files, want a page and its list", len(names))
	}
	expect := func(after time.Duration, kept bool) {
		t.Helper()
		h.clock = h.clock.Add(after)
		if err := h.s.pruneVerdicts(); kept != (err != nil) {
			t.Errorf("the report of an exceeded limit is %v", err)
		}
		for _, name := range names {
			if _, err := h.s.Verdicts(name); kept != (err == nil) {
				t.Fatalf("want kept = %t, got %v", kept, err)
			}
		}
	}
	expect(time.Hour, true)
	h.settleAll()
	expect(disclosureTime-2*time.Minute, true)
	expect(3*time.Minute, false)
}

func TestOldestVerdictsAreRemoved(t *testing.T) {
	v := newVerdictDir(t.TempDir(), 16*blockBytes, 0)
	for n := range byte(40) {
		must(t, v.write([32]byte{n}, []byte{n}))
		at := time.Unix(int64(n), 0)
		must(t, os.Chtimes(v.dir.path([32]byte{n}), at, at))
	}
	must(t, v.prune(time.Now(), func() [][32]byte { return nil }))
	for n := range byte(40) {
		if _, err := v.dir.read([32]byte{n}); (err == nil) != (n >= 25) {
			t.Errorf("file %d: %v", n, err)
		}
	}
}

func TestVerdictsAreRemovedWithTheHistory(t *testing.T) {
	for _, age := range []time.Duration{time.Second, 24 * time.Hour} {
		h := newRangeHistory(t)
		h.conf.VerdictAge = age
		h.start()
		h.complete("j", "", 3, 4)
		h.applyLog(100)
		h.clock = h.clock.Add(time.Minute)
		h.sendOnce()
		_, names := h.s.settler.UnpaidVerdicts()
		expect := func(after time.Duration, kept bool) {
			t.Helper()
			h.clock = h.clock.Add(after)
			must(t, h.s.pruneVerdicts())
			if _, err := h.s.Verdicts(names[0]); kept != (err == nil) {
				t.Fatalf("with an age of %s, want kept = %t, got %v", age, kept, err)
			}
		}
		expect(48*time.Hour, true)
		h.settleAll()
		expect(max(age, disclosureTime)-2*time.Minute, true)
		expect(age/16+3*time.Minute, false)
	}
}
