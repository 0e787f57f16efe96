package federation

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// workload is a set of jobs submitted to one operator.
type workload struct {
	operator *operator
	tasks    []*site.Task
	sent     chan error
}

// startWorkloads starts submitting batches of ten jobs to each of the given operators in the
// background, with retries.
func (f *federation) startWorkloads(ctx context.Context, rng *rand.Rand, batches int, by ...*operator) []*workload {
	f.Helper()
	var all []*workload
	for _, o := range by {
		w := &workload{o, site.SmallTasks(rng, 10*batches), make(chan error, 1)}
		primes := o.admitPrimes()
		go func() { w.sent <- o.SubmitWithRetry(ctx, primes, w.tasks, 10) }()
		all = append(all, w)
	}
	return all
}

// awaitVerified waits until all jobs of the workloads are verified.
func (f *federation) awaitVerified(all []*workload) {
	f.Helper()
	for _, w := range all {
		f.must(<-w.sent)
		w.operator.AwaitVerified(w.tasks)
	}
}

// awaitSettlement waits until all of the orchestrator's verdicts so far are settled on the ledger,
// and checks that none was refused or left unpaid.
func (o *operator) awaitSettlement() {
	o.Helper()
	var now *operatorv1.SettlementStatus
	head := uint64(0)
	for end := time.Now().Add(site.Timeout(60 * time.Second)); ; time.Sleep(20 * time.Millisecond) {
		if now = o.ledgerStatus().GetSettlement(); now != nil {
			if head == 0 {
				head = now.LogHead
			}
			if now.Position >= head && now.Open+now.Held+now.Waiting+now.Sent+now.Doubts == 0 {
				break
			}
		}
		if time.Now().After(end) {
			o.Fatalf("%s at height %d has not settled its log up to position %d: %v", o.name, o.height(), head, now)
		}
	}
	if now.Refused > 0 || now.Unpaid > 0 {
		o.Errorf("%s: %d ledger operations were refused and %d jobs are unpaid: %s", o.name, now.Refused, now.Unpaid, now.LastRefusal)
	}
}

// checkPaidOnce checks that the ledger has exactly one payment for each job, made by its
// orchestrator, and no other job payments or slashes.
func (f *federation) checkPaidOnce(all []*workload) {
	f.Helper()
	var by []*operator
	for _, w := range all {
		w.operator.awaitSettlement()
		by = append(by, w.operator)
	}
	r := by[0].summarizeChain(f.checkAgreement(by...))
	n := 0
	for _, w := range all {
		for _, t := range w.tasks {
			n++
			if paid := r.paid[jobKey(w.operator.public(), t.ID)]; paid != 1 {
				f.Errorf("job %s of %s was paid for %d times", t.ID, w.operator.name, paid)
			}
		}
	}
	if len(r.paid) != n || len(r.slashed) != 0 {
		f.Errorf("%d jobs were paid for and %d workers slashed, want %d and 0", len(r.paid), len(r.slashed), n)
	}
	f.Logf("%d jobs of %d operators, each paid for once; refused %v", n, len(all), r.refused)
}

// stopAndCheckLogs stops the workloads' orchestrators and checks in their logs that each job was
// verified exactly once, with the expected output.
func (f *federation) stopAndCheckLogs(all []*workload) {
	f.Helper()
	for _, w := range all {
		w.operator.Stop()
		h := w.operator.ReadHistory()
		for _, t := range w.tasks {
			want := sha256.Sum256(t.Answer())
			if v := h.Verified[t.ID]; len(v) != 1 || string(v[0].Output.GetSha256()) != string(want[:]) {
				f.Errorf("%s: job %s has the verdicts %v, want one with the expected output", w.operator.name, t.ID, v)
			}
		}
		if n := w.operator.CheckVerifiedOnce(h); n != len(w.tasks) {
			f.Errorf("%s: %d jobs in the log, want %d", w.operator.name, n, len(w.tasks))
		}
		w.operator.CheckLog()
	}
}

// TestAllOrchestratorsLosePower repeatedly kills all four orchestrators at once while they are
// working. They must reconnect and continue the chain, and every job must be verified and paid for
// exactly once.
func TestAllOrchestratorsLosePower(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	f := startFederation(t, federationConfig{validators: 4, workers: 2, clients: 4})
	rng := site.Rand(t)
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(90*time.Second))
	defer cancel()
	work := f.startWorkloads(ctx, rng, 25, f.operators...)
	tr := f.startTraffic(100*time.Millisecond, f.operators...)
	for range 3 {
		f.operators[0].awaitHeight(f.operators[0].height() + 5)
		time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond) // Kill at a random moment.
		f.kill(f.operators...)
		begin := time.Now()
		f.launch(f.operators...)
		served := time.Since(begin)
		height := f.operators[0].height()
		f.operators[0].awaitHeight(height + 1)
		t.Logf("after killing all orchestrators, they served in %s and produced block %d in %s", served.Round(10*time.Millisecond), height+1,
			time.Since(begin).Round(10*time.Millisecond))
	}
	f.awaitVerified(work)
	tr.finish(f.operators...)
	f.checkPaidOnce(work)
	f.checkRunning(f.operators...)
	f.stopAndCheckLogs(work)
}

// TestJobsDoNotWaitForTheLedger pauses three of four orchestrators, which stops block production.
// The fourth must keep verifying its jobs, and must pay for all of them after the others resume.
func TestJobsDoNotWaitForTheLedger(t *testing.T) {
	t.Parallel()
	f := startFederation(t, federationConfig{validators: 4, workers: 2, clients: 2})
	one, rest := f.operators[0], f.operators[1:]
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(60*time.Second))
	defer cancel()
	rng := site.Rand(t)
	before := site.SmallTasks(rng, 20)
	one.Submit(one.admitPrimes(), "before", before, nil)
	one.AwaitVerified(before)
	one.awaitSettlement()
	f.freeze(rest...)
	height := one.height()
	begin := time.Now()
	work := f.startWorkloads(ctx, rng, 10, one)
	f.awaitVerified(work)
	took := time.Since(begin)
	if now := one.ledgerStatus(); now.GetHeight() > height+1 { // One block may have been in progress.
		t.Errorf("%d blocks were produced without a quorum", now.GetHeight()-height)
	} else {
		t.Logf("%d jobs were verified in %s while no blocks were produced; %d payments are pending", len(work[0].tasks),
			took.Round(10*time.Millisecond), now.GetSettlement().GetWaiting())
	}
	f.thaw(rest...)
	begin = time.Now()
	one.awaitHeight(height + 1)
	t.Logf("block production restarted %s after the others were resumed", time.Since(begin).Round(10*time.Millisecond))
	work[0].tasks = append(work[0].tasks, before...)
	f.checkPaidOnce(work)
	f.checkRunning(f.operators...)
	f.checkAgreement(f.operators...)
	f.stopAndCheckLogs(work)
}

// TestSettlingOrchestratorKilledRepeatedly kills the only validator of a ledger at random moments
// during its work and its startup. It must pay exactly once for every verified job, whether the
// funds are escrowed in advance or at payment time.
func TestSettlingOrchestratorKilledRepeatedly(t *testing.T) {
	for name, flags := range map[string][]string{
		"escrow at payment": nil,
		"escrow ahead":      {"--escrow-ahead"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := startFederation(t, federationConfig{validators: 1, workers: 3, clients: 1, flags: append(flags, "--anchor-every", "1s", "--mesh-snapshot-blocks", "1")})
			o, rng := f.operators[0], site.Rand(t)
			ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(90*time.Second))
			defer cancel()
			work := f.startWorkloads(ctx, rng, soaktest.Size(15, 15, 60), o)
			kills := soaktest.Size(2, 2, 7)
			for i := range kills {
				// Some kills interrupt recovery, but most interrupt normal work.
				pause := time.Duration(rng.IntN(1200)) * time.Millisecond
				select {
				case <-time.After(pause):
				case <-o.Server.Done():
					t.Fatal("the orchestrator exited unexpectedly")
				}
				f.kill(o)
				if rng.IntN(2) == 0 {
					o.KillDuringStartup(time.Duration(rng.IntN(300)) * time.Millisecond)
				}
				f.launch(o)
				if i == kills/2 {
					t.Logf("after %d kills: block %d, %v", i+1, o.height(), o.ledgerStatus().GetSettlement())
				}
			}
			f.awaitVerified(work)
			f.checkPaidOnce(work)
			if s := o.ledgerStatus().GetSupply(); s.GetEscrows() != 0 {
				t.Errorf("%d micro-units are still in escrow: %s", s.GetEscrows(), fmt.Sprint(s))
			}
			f.stopAndCheckLogs(work)
		})
	}
}
