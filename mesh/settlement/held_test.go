package settlement

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/claim"
	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// newBoundedScene returns a scene with escrows ahead, in which the pipeline "p" with a bound is running.
func newBoundedScene(t *testing.T, params func(*ledgerv1.Params)) *scene {
	sc := newScene(t, 100_000_000, func(c *Config) {
		c.File = filepath.Join(t.TempDir(), "settlement")
		c.Ahead = true
	}, params)
	sc.startPipeline("p")
	return sc
}

func slashOnQuorum(p *ledgerv1.Params) { p.SlashOnQuorum = true }

func (sc *scene) startPipeline(id string) {
	sc.write("pipeline-"+id, &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Sample: &eventv1.SampleSpec{MaxWrongPerMillion: 1000}}})
}

func (sc *scene) distrust(worker int) {
	sc.write("pipeline-p", &eventv1.WorkersDistrusted{Workers: [][]byte{pub(worker)}})
}

// outvoted is the worker whose results the verdicts of boundedJob contradict.
const outvoted = 6

// boundedJob logs a complete job of a pipeline with a bound.
func (sc *scene) boundedJob(pipeline, id string, workers ...int) {
	f := submitted(id)
	f.Spec.Pipeline = pipeline
	f.Spec.Sampling = eventv1.Sampling_SAMPLING_BOUNDED
	sc.write("job-"+id, f)
	v := verdict()
	v.Agreeing = nil
	if len(workers) == 1 {
		v.Basis = eventv1.VerdictBasis_VERDICT_BASIS_SINGLE
	}
	for i, w := range workers {
		slot, fuel := uint32(i), uint64(honest)
		if w == outvoted {
			v.Contradicted = append(v.Contradicted, slot)
			fuel = wrongFuel
		} else {
			v.Agreeing = append(v.Agreeing, slot)
		}
		sc.write(actors.SlotAddress(id, slot).Stream(), worked(id, slot, w, fuel)...)
	}
	sc.write("job-"+id, v)
}

// holdMany logs and applies n jobs of worker 3 in the pipeline "p".
func (sc *scene) holdMany(n int) {
	for i := range n {
		sc.boundedJob("p", fmt.Sprint("j", i), 3)
		sc.applyLog(10)
	}
}

// finishHeld runs until no payment can be released.
func (sc *scene) finishHeld() {
	sc.finish()
	for sc.s.settler.Releasable() && sc.s.pageErr == nil {
		sc.finish()
	}
}

func (sc *scene) expectSettled(worker int, want uint64) {
	sc.t.Helper()
	if a, _ := sc.chain.State().Account(pub(worker)); a.GetSettled() != want {
		sc.t.Fatalf("worker %d was paid for %d jobs, want %d", worker, a.GetSettled(), want)
	}
}

func TestBoundedPipelineIsPaidWhenItEnds(t *testing.T) {
	for _, end := range []events.Fact{&eventv1.PipelineCompleted{}, &eventv1.PipelineFailed{}, &eventv1.PipelineCancelled{}} {
		t.Run(events.TypeOf(end), func(t *testing.T) {
			sc := newBoundedScene(t, nil)
			sc.boundedJob("p", "honest", 4)
			sc.boundedJob("p", "caught", 3)
			sc.boundedJob("p", "shared", 3, 5)
			sc.job("other", quorum, 2, 0)
			sc.distrust(3)
			sc.boundedJob("p", "recomputed", 4)
			sc.finish()
			sc.expectPayments(1)
			if held, locked := sc.s.Status().Held, sc.chain.State().Supply().Escrows; held != 4 || locked != 0 || len(sc.chain.paid) != 1 {
				t.Fatalf("before the end: %d held, %d in escrow, paid %v", held, locked, sc.chain.paid)
			}
			sc.start()
			sc.write("pipeline-p", end)
			sc.finish()
			sc.expectSettled(3, 1) // The forfeit does not extend to the other job.
			sc.expectSettled(4, 2)
			sc.expectSettled(5, 1)
			if st := sc.s.Status(); st.Held != 0 || st.Forfeited != 2 || st.Unpaid+st.Refused != 0 || sc.chain.State().Supply().Escrows != 0 {
				t.Errorf("after the end: %+v", st)
			}
		})
	}
}

func TestForfeitOutlastsResumption(t *testing.T) {
	sc := newBoundedScene(t, nil)
	sc.distrust(3)
	sc.write("pipeline-p", &eventv1.PipelineCancelled{})
	sc.finish()
	sc.boundedJob("p", "late", 3, 4)
	sc.finish()
	sc.expectSettled(4, 1)
	sc.write("pipeline-p", &eventv1.PipelineResumed{})
	sc.boundedJob("p", "resumed", 3, 4)
	sc.finish()
	sc.expectSettled(4, 1)
	sc.write("pipeline-p", &eventv1.PipelineCompleted{})
	sc.finish()
	sc.expectSettled(4, 2)
	sc.expectSettled(3, 0)
}

func TestForfeitInSkippedRecordsApplies(t *testing.T) {
	sc := newBoundedScene(t, nil)
	sc.distrust(3)
	sc.s.config.Since = time.Now().Add(time.Hour)
	sc.finish()
	sc.s.config.Since = time.Time{}
	sc.boundedJob("p", "j", 3, 4)
	sc.write("pipeline-p", &eventv1.PipelineCompleted{})
	sc.finish()
	sc.expectSettled(3, 0)
	sc.expectSettled(4, 1)
}

func TestPaymentStatesSampleAndForfeit(t *testing.T) {
	sc := newBoundedScene(t, nil)
	sc.boundedJob("p", "single", 4)
	sc.boundedJob("p", "shared", 4, 3)
	sc.boundedJob("p", "pair", 4, 5)
	sc.distrust(3)
	sc.write("pipeline-p", &eventv1.PipelineCompleted{})
	decisions := map[string]*ledgerv1.Decision{}
	sc.chain.onSubmit = func(encoded []byte) error {
		tx, err := ledger.Check(chainID, encoded)
		for _, a := range tx.Body().GetActions() {
			d := a.GetTaskVerified().GetDecision()
			decisions[d.GetJob()] = d
		}
		return err
	}
	sc.finish()
	receipt := &workerv1.RecordedResult{Slot: 1, Checksum: verdict().Checksum, Attested: true}
	for _, want := range []struct {
		job     string
		sampled bool
		omitted claim.Fate
	}{{"single", true, claim.LeftOut}, {"shared", true, claim.Forfeited}, {"pair", false, claim.LeftOut}} {
		d := decisions[want.job]
		if got := claim.Judge(pub(3), receipt, d); got != want.omitted || offer.Sampled.In(d) != want.sampled {
			t.Errorf("an omitted worker is %s by %v, want %+v", got, d, want)
		}
	}
}

func TestHeldSlashNeedsTrustedWitnesses(t *testing.T) {
	sc := newBoundedScene(t, slashOnQuorum)
	sc.boundedJob("p", "sound", 4, 5, 7, outvoted)
	sc.boundedJob("p", "doubtful", 3, 4, 5, outvoted)
	sc.boundedJob("p", "corrected", 8, 9, 10, outvoted)
	sc.distrust(3)
	sc.write("job-corrected", &eventv1.TaskVerified{Basis: referee, Corrects: true})
	sc.write("pipeline-p", &eventv1.PipelineCancelled{})
	sc.finish()
	sc.expectSettled(8, 0)
	if got := sc.chain.slashed; len(got) != 1 || got[paymentKey(pub(0), "sound")] != 1 || sc.s.Status().Refused != 0 {
		t.Errorf("slashed %v, refused %v", got, sc.s.Status().LastRefusal)
	}
}

func TestCorrectionOfPaymentInFlight(t *testing.T) {
	for lost, payments := range map[bool]int{false: 1, true: 0} {
		sc := newScene(t, 10_000_000, nil, slashOnQuorum)
		sc.chain.drop = func(ledger.Hash) bool { return lost }
		sc.job("j", quorum, 4, 1)
		sc.applyLog(100)
		sc.sendOnce()
		sc.write("job-j", &eventv1.TaskVerified{Basis: referee, Corrects: true})
		sc.finish()
		sc.expectPayments(payments)
		if len(sc.chain.slashed) != 0 {
			t.Errorf("lost %t: the worker that was right was slashed", lost)
		}
	}
}

func TestLargePipelineIsHeldOnDiskAndPaidOnceAcrossCrashes(t *testing.T) {
	soaktest.SkipShort(t)
	const jobs = 3*512 + 10
	sc := newBoundedScene(t, nil)
	sc.holdMany(jobs)
	must(t, sc.s.Close())
	if st := sc.s.Status(); st.Held != jobs || st.Bytes > 10_000 {
		t.Fatalf("%d payments are held in a state of %d bytes", st.Held, st.Bytes)
	}
	sc.write("pipeline-p", &eventv1.PipelineCompleted{})
	for _, fault := range []*error{&sc.storage.before, &sc.storage.after} {
		*fault = errors.New("power failure")
		sc.applyLog(10)
		sc.step()
		sc.step()
		*fault = nil
		sc.start()
	}
	sc.finishHeld()
	sc.expectSettled(3, jobs)
	pages, err := os.ReadDir(string(sc.s.pages))
	must(t, err)
	if len(pages) != 0 || sc.s.Status().Paid != jobs {
		t.Errorf("%d pages remain: %+v", len(pages), sc.s.Status())
	}
}

func TestLargePipelineDoesNotDelayOtherPayments(t *testing.T) {
	soaktest.SkipShort(t)
	sc := newBoundedScene(t, nil)
	sc.holdMany(maxWaiting + 10)
	sc.write("pipeline-p", &eventv1.PipelineCompleted{})
	sc.applyLog(10)
	for sc.s.settler.Releasable() {
		sc.s.releaseHeld()
	}
	if n := sc.s.Status().Waiting; n >= maxWaiting {
		t.Fatalf("%d released payments keep the log from being read", n)
	}
	sc.job("other", quorum, 2, 0)
	sc.startPipeline("small")
	sc.boundedJob("small", "s", 4)
	sc.write("pipeline-small", &eventv1.PipelineCompleted{})
	sc.finish()
	sc.expectPayments(1)
	sc.finish()
	sc.expectSettled(4, 1)
	if sc.s.Status().Held == 0 {
		t.Error("the large pipeline was paid first")
	}
}

func TestDamagedPageIsReportedAndRebuilt(t *testing.T) {
	sc := newBoundedScene(t, nil)
	sc.holdMany(520)
	must(t, os.WriteFile(sc.s.pages.path(sc.s.settler.Pages()[0]), nil, 0o600))
	sc.write("pipeline-p", &eventv1.PipelineCompleted{})
	sc.startPipeline("intact")
	sc.boundedJob("intact", "i", 4)
	sc.write("pipeline-intact", &eventv1.PipelineCompleted{})
	sc.finishHeld()
	sc.expectSettled(4, 1)
	if st := sc.s.Status(); !errors.Is(st.Err, settle.ErrCheckpoint) || st.Held != 520 {
		t.Fatalf("%+v", st)
	}
	sc.storage.file = nil
	sc.start()
	sc.finishHeld()
	sc.expectSettled(3, 520)
	sc.expectSettled(4, 1)
}
