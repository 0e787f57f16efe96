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

// Referee recomputes chunks to decide disputes and check verdicts. It implements [host.Referee],
// [host.Refuter] and [host.Spotter], and is safe for concurrent use.
type referee struct {
	jobs      *checkJobs
	box       *sandbox.Sandbox
	blobs     host.Blobs
	budget    *cpuBudget
	sandboxMu sync.Mutex // held while the sandbox runs
	public    moduleSet

	divisibleMu sync.Mutex
	divisible   map[[32]byte]bool // cached results of HasSpots, by module; guarded by divisibleMu
}

// budgetTimeout is how long a job waits for CPU time when the budget is exhausted. On a busy
// machine every run consumes more of the budget, which is charged in elapsed time.
const budgetTimeout = time.Minute

// Run computes a whole chunk, on a trusted worker if one is connected and in the local sandbox
// otherwise. It returns the result or the reason why there is none; a failure of the sandbox itself
// is not a result. If check is set, the run does not wait for CPU time and leaves a quarter of the
// budget for disputes.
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
		Detail:  "the referee has used up its CPU time for this minute",
	}
}

// runInSandbox computes the chunk locally and stores its output, so that the output of the verdict
// can be downloaded.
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
		return sandbox.Result{}, fmt.Errorf("store output: %w", err)
	}
	return res, nil
}

// sharedData describes a job's shared data to the sandbox. It returns nil if the job has none.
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

// cpuBudget is a token bucket of CPU time that holds at most perMinute and refills at that rate,
// measured by the monotonic clock. A run may overdraw it; the next run then waits until the debt is
// repaid.
type cpuBudget struct {
	perMinute time.Duration

	mu   sync.Mutex
	left time.Duration // guarded by mu
	at   time.Time     // when left was last updated; guarded by mu
}

func newCPUBudget(perMinute time.Duration) *cpuBudget {
	return &cpuBudget{perMinute: perMinute, left: perMinute}
}

// delay returns how long it will take until more than reserve is available. For a bucket that never
// refills, it returns the maximum duration.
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

// await waits until more than reserve is available or ctx ends. It returns false immediately if the
// wait would exceed timeout.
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
