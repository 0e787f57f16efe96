package orchestrator

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"math"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/proof"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// referee runs disputed chunks on the operator's own machines, or in the orchestrator's sandbox child within a budget of
// processor time.
type referee struct {
	jobs      *checkJobs
	box       *sandbox.Sandbox
	blobs     host.Blobs
	budget    *cpuBudget
	sandboxMu sync.Mutex // held by the run in the sandbox
	public    moduleSet

	divisibleMu sync.Mutex
	divisible   map[[32]byte]bool // modules of which single workgroups can be computed, and others; guarded by partsLock
}

// refereePatience is how long a job waits for processor time when the budget is used up: on a busy machine each run takes
// more of it.
const budgetTimeout = time.Minute

// Run answers with a verdict, or says why there is none. The sandbox's own failures are not a verdict.
func (r *referee) Run(ctx context.Context, spec *eventv1.JobSpec, check bool) *eventv1.RecordReferee {
	if ruling := r.jobs.runOnTrustedWorker(ctx, spec); ruling != nil {
		return ruling
	}
	r.sandboxMu.Lock()
	defer r.sandboxMu.Unlock()
	timeout, reserve := budgetTimeout, time.Duration(0)
	if check {
		timeout, reserve = 0, r.budget.perMinute/4
	}
	if !r.budget.await(ctx, timeout, reserve) {
		return budgetExhausted()
	}
	begin := time.Now()
	res, err := r.runInSandbox(ctx, spec)
	r.budget.spend(time.Since(begin))
	if err != nil {
		return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: err.Error()}
	}
	sum := sha256.Sum256(res.Output)
	misfit := eventv1.OutputMisfit_OUTPUT_MISFIT_UNSPECIFIED
	if eventv1.ResultStatus(res.Status) == eventv1.ResultStatus_RESULT_STATUS_OK {
		misfit = job.Misfit(spec.GetOutput(), res.Output)
	}
	return &eventv1.RecordReferee{
		Misfit:  misfit,
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED,
		Status:  eventv1.ResultStatus(res.Status),
		Output:  &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(res.Output))},
		Fuel:    res.FuelUsed,
		Detail:  res.Detail,
	}
}

func budgetExhausted() *eventv1.RecordReferee {
	return &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET,
		Detail:  "the referee has used up its processor time of this minute",
	}
}

// run executes the chunk and keeps its output, so that the verdict's output can be read.
func (r *referee) runInSandbox(ctx context.Context, spec *eventv1.JobSpec) (sandbox.Result, error) {
	if _, ok := proof.InputOf(spec); !ok || len(spec.GetModule()) != 32 {
		return sandbox.Result{}, errors.New("job names no module or input")
	}
	name := [32]byte(spec.Module)
	if !r.box.Loaded(name) {
		module, err := r.blobs.Get(ctx, name)
		if err != nil {
			return sandbox.Result{}, fmt.Errorf("module: %w", err)
		}
		if err := r.box.Load(ctx, name, module); err != nil {
			return sandbox.Result{}, err
		}
	}
	input, err := r.blobs.Get(ctx, [32]byte(spec.Input.Sha256))
	if err != nil {
		return sandbox.Result{}, fmt.Errorf("input: %w", err)
	}
	res, err := r.box.Run(ctx, sandbox.Task{
		Module: name, Shared: r.sharedData(spec.Shared), Input: input, FuelLimit: spec.FuelLimit, MaxOutput: spec.GetOutput().GetMaxBytes(),
	})
	if err != nil {
		return sandbox.Result{}, err
	}
	if _, err := r.blobs.Put(ctx, res.Output); err != nil {
		return sandbox.Result{}, fmt.Errorf("keep output: %w", err)
	}
	return res, nil
}

// shared is the data that the job shares with others; nil: none.
func (r *referee) sharedData(list []*eventv1.BlobRef) *sandbox.Shared {
	if len(list) == 0 {
		return nil
	}
	x := new(sandbox.Shared)
	names := make([][32]byte, len(list))
	for i, b := range list {
		names[i] = [32]byte(b.Sha256)
		x.Size += b.Size
	}
	x.Name = proof.Bound([32]byte{}, names...)
	x.Load = func(ctx context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			for _, name := range names {
				part, err := r.blobs.Get(ctx, name)
				if !yield(part, err) || err != nil {
					return
				}
			}
		}
	}
	return x
}

// cpuBudget is a bucket of processor time that fills once a minute's worth a minute, by the steady clock. A run may
// overdraw it: the next one then waits for the debt to be paid.
type cpuBudget struct {
	perMinute time.Duration

	mu   sync.Mutex
	left time.Duration // guarded by mu
	at   time.Time     // when left was reckoned; guarded by mu
}

func newCPUBudget(perMinute time.Duration) *cpuBudget {
	return &cpuBudget{perMinute: perMinute, left: perMinute}
}

// opens says how long it takes until there is something left beside the reserve; a bucket without a flow never opens.
func (b *cpuBudget) delay(now time.Time, reserve time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.at.IsZero() {
		b.left = min(b.perMinute, b.left+time.Duration(float64(b.perMinute)*min(now.Sub(b.at).Minutes(), 1e6)))
	}
	b.at = now
	switch {
	case b.left > reserve:
		return 0
	case b.perMinute <= 0:
		return math.MaxInt64
	}
	return time.Duration(min(float64(time.Millisecond+reserve-b.left)/float64(b.perMinute)*float64(time.Minute), 1e18))
}

// await waits until there is something left beside the reserve, and reports false if that would take longer than the patience.
func (b *cpuBudget) await(ctx context.Context, timeout, reserve time.Duration) bool {
	wait := b.delay(time.Now(), reserve)
	if wait > timeout {
		return false
	}
	select {
	case <-time.After(wait):
	case <-ctx.Done():
	}
	return true
}

func (b *cpuBudget) spend(d time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left -= d
}
