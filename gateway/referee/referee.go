package referee

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/secrecy"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/saves"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Config configures a [Referee].
type Config struct {
	// Sandbox runs the local computations. The referee does not close it.
	Sandbox *sandbox.Sandbox
	// LongSandbox is a second sandbox, for [Referee.RunLong]. The referee does not close it.
	LongSandbox *sandbox.Sandbox
	// IdleSandboxes have the lowest priority, and compute samples while UseIdleCores returns true.
	IdleSandboxes []*sandbox.Sandbox
	UseIdleCores  func() bool
	// Faster maps each of those sandboxes to one with a faster engine, if the binary has one. See [Referee.sandboxFor].
	Faster map[*sandbox.Sandbox]*sandbox.Sandbox
	// Cache is the directory in which the sandboxes keep compiled code, or empty.
	Cache CodeCache
	// Saves, if set, keeps the progress of long computations across interruptions and restarts.
	Saves *saves.Dir
	// Blobs holds modules, inputs and outputs.
	Blobs host.Blobs
	// CPUPerMinute returns how long each of the two sandboxes may run per minute, on average.
	CPUPerMinute func() time.Duration
	// MemoryBytes is the budget that the local runs of modules above 512 MiB share. With 0, they run one at a time.
	MemoryBytes uint64
	// TrustedWorkers are the public keys of the operator's own workers, which compute whole chunks
	// for the referee.
	TrustedWorkers [][]byte
	// Secret keeps workers from deriving the IDs of the jobs that the referee submits.
	Secret []byte
	// Connected reports whether a worker is connected to this process, and may compute the jobs of
	// the named pool. The empty name stands for unrestricted jobs.
	Connected func(worker []byte, pool string) bool
	// Fits reports whether a connected worker has the memory for a job, and can transfer its content. Optional: the
	// default is that it has and can.
	Fits func(worker []byte, spec *eventv1.JobSpec) bool
	// Policy returns the deployment's current policy.
	Policy func() *eventv1.Policy
	// CountWatchers is the method of host.Host. It is needed if the host reports only the verdicts that are watched.
	CountWatchers func(job string, n int)
	// Logger receives warnings about check jobs that cannot be submitted.
	Logger *slog.Logger
}

// Host is the subset of [host.Host] through which the referee runs jobs on workers.
type Host interface {
	Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (reply any, err error)
	Tell(to actors.Address, cmd *eventv1.Command, done func(reply any, err error))
	Inspect(ctx context.Context, to actors.Address) (state any, rev uint64, err error)
	Observe(fn func(to actors.Address, facts []events.Fact)) (stop func())
}

// Referee recomputes chunks to decide disputes and check verdicts. It implements [host.Referee],
// [host.LongRunner], [host.Refuter] and [host.Spotter], and is safe for concurrent use.
type Referee struct {
	jobs      *checkJobs
	box       *sandbox.Sandbox
	blobs     host.Blobs
	budget    *cpuBudget
	shortRun  time.Duration // the time limit of RunShort in the sandbox
	sandboxMu sync.Mutex    // held while the sandbox runs
	loadTime  time.Duration // the sandbox's time for the latest module that a sample had to load; guarded by sandboxMu
	public    moduleSet     // modules that Referee.trace has generated and is asking workers to run; see IsPublic

	longBox    *sandbox.Sandbox
	longBudget *cpuBudget

	faster     map[*sandbox.Sandbox]*sandbox.Sandbox
	loadFailed *lru.Cache[string, struct{}] // the modules that a sample could not load

	memory *memoryBudget
	boxes  []*sandbox.Sandbox // all sandboxes

	idle  *idleCores
	cache CodeCache
	saves *saves.Dir
	kinds *lru.Cache[[32]byte, moduleKind]
}

var (
	_ host.Referee    = (*Referee)(nil)
	_ host.LongRunner = (*Referee)(nil)
	_ host.Refuter    = (*Referee)(nil)
	_ host.Spotter    = (*Referee)(nil)
)

// New returns a referee. Call [Referee.Attach] before using it.
func New(cfg Config) *Referee {
	kinds, _ := lru.New[[32]byte, moduleKind](maxKinds) // fails only for a size below 1
	loadFailed, _ := lru.New[string, struct{}](maxKinds)
	return &Referee{
		jobs: newCheckJobs(cfg), box: cfg.Sandbox, blobs: cfg.Blobs, budget: newCPUBudget(cfg.CPUPerMinute),
		shortRun: shortRun, longBox: cfg.LongSandbox, longBudget: newCPUBudget(cfg.CPUPerMinute), kinds: kinds,
		cache: cfg.Cache, saves: cfg.Saves, faster: cfg.Faster, loadFailed: loadFailed,
		memory: newMemoryBudget(cfg.MemoryBytes),
		boxes:  slices.AppendSeq(append([]*sandbox.Sandbox{cfg.Sandbox, cfg.LongSandbox}, cfg.IdleSandboxes...), maps.Values(cfg.Faster)),
		idle:   &idleCores{count: len(cfg.IdleSandboxes), free: slices.Clone(cfg.IdleSandboxes), enabled: cfg.UseIdleCores},
	}
}

// Attach connects the referee to the host for the rest of the host's life. It is separate from [New]
// because the host's configuration refers to the referee.
func (r *Referee) Attach(h Host) {
	r.jobs.host = h
	h.Observe(r.jobs.observe)
}

// Concurrency returns the number of concurrent calls to [Referee.Run] that can make progress: one in
// the sandbox, and a few on each of up to 64 trusted workers.
func (r *Referee) Concurrency() int {
	return 1 + checksPerWorker*min(len(r.jobs.trusted), 64)
}

// IsPublic reports whether workers must be allowed to fetch a module that has not been admitted,
// because the referee has generated it and is waiting for a worker to run it.
func (r *Referee) IsPublic(module [32]byte) bool { return r.public.has(module) }

const (
	// budgetTimeout is how long a caller with a deadline of its own waits for the CPU budget to refill.
	budgetTimeout = time.Minute
	// untilRefilled is how long a dispute waits for it. With a limit, a slow machine would turn disputes into dead
	// letters. Only a budget of zero ends the wait.
	untilRefilled = never - 1
	// shortRun is the sandbox's time after which a chunk counts as long.
	shortRun = 10 * time.Second
	// maxRetryPause ends the repetitions of a long run whose sandbox keeps failing. The pauses between them double
	// from one second.
	maxRetryPause = 32 * time.Second
)

// Run computes a whole chunk, on a trusted worker if one is connected and in the local sandbox
// otherwise. It returns the result or the reason why there is none; a failure of the sandbox itself
// is not a result. check is set if the run only verifies an accepted result and does not decide a
// dispute. Such a run does not wait for CPU time, and leaves a quarter of the budget for disputes.
//
// A run in the sandbox fails after a minute.
func (r *Referee) Run(ctx context.Context, spec *eventv1.JobSpec, check bool) *eventv1.RecordReferee {
	ruling, _ := r.runWithin(ctx, spec, check, budgetTimeout, time.Minute)
	return ruling
}

// RunShort is like [Referee.Run], but returns nil if the chunk takes longer than shortRun in the sandbox, or if
// this machine cannot run it at the moment.
func (r *Referee) RunShort(ctx context.Context, spec *eventv1.JobSpec, check bool) *eventv1.RecordReferee {
	ruling, final := r.runWithin(ctx, spec, check, untilRefilled, r.shortRun)
	if !final {
		return nil
	}
	return ruling
}

// runWithin waits up to wait for the budget, and gives the sandbox up to limit. final is false if the ruling
// is a failure that more time may avoid.
func (r *Referee) runWithin(ctx context.Context, spec *eventv1.JobSpec, check bool, wait, limit time.Duration,
) (ruling *eventv1.RecordReferee, final bool) {
	if ruling := r.jobs.runOnTrustedWorker(ctx, spec, byPolicy); ruling != nil {
		return ruling, true
	}
	r.sandboxMu.Lock()
	defer r.sandboxMu.Unlock()
	var reserve time.Duration
	if check {
		wait = 0
		reserve = r.budget.perMinute() / 4
	}
	if !r.budget.await(ctx, wait, reserve) {
		return budgetExhausted(), true
	}
	release, ok := r.memory.tryAcquire(r.memoryNeed(ctx, spec), nil)
	if !ok { // A wait in this sandbox would hold up small chunks.
		return newRuling(result{}, errNoMemory), false
	}
	defer release()
	before := r.box.TimeUsed()
	res, err := r.runInSandbox(ctx, r.box, spec, limit)
	final = !errors.Is(err, sandbox.ErrTimeout) && !mayPass(err)
	budget := r.budget
	if !final {
		budget = r.longBudget // Long chunks must not use up the budget of short ones.
	}
	budget.spend(r.box.TimeUsed() - before)
	return newRuling(res, err), final
}

// mayPass reports whether a run has failed for a lack of resources on this machine.
func mayPass(err error) bool {
	return errors.Is(err, sandbox.ErrStart) || errors.Is(err, sandbox.ErrMemory) || errors.Is(err, sandbox.ErrKilled) ||
		errors.Is(err, sandbox.ErrCompile) && errors.Is(err, sandbox.ErrTimeout) || errors.Is(err, errStoreOutput) ||
		errors.Is(err, sandbox.ErrSink)
}

// RunLong computes a chunk for which [Referee.RunShort] returned nil. It waits until the earlier long runs
// are paid for, and may then take as long as a worker may. Calls MUST NOT overlap.
func (r *Referee) RunLong(ctx context.Context, spec *eventv1.JobSpec) *eventv1.RecordReferee {
	if ruling := r.jobs.runOnTrustedWorker(ctx, spec, byPolicy); ruling != nil {
		return ruling
	}
	for pause := time.Second; r.longBudget.await(ctx, untilRefilled, 0); pause *= 2 {
		ruling, err := r.runLongOnce(ctx, spec)
		if !mayPass(err) || pause > maxRetryPause || ctxtime.Sleep(ctx, pause) != nil {
			return ruling
		}
	}
	return budgetExhausted()
}

// runLongOnce waits for memory, and computes a chunk in the long sandbox. It also returns the run's error.
func (r *Referee) runLongOnce(ctx context.Context, spec *eventv1.JobSpec) (*eventv1.RecordReferee, error) {
	release, ok := r.memory.acquire(ctx, r.memoryNeed(ctx, spec), true)
	if !ok {
		return newRuling(result{}, ctx.Err()), ctx.Err()
	}
	defer release()
	defer r.longBudget.meter(r.longBox)()
	res, err := r.runInSandbox(ctx, r.longBox, spec, r.longRun(spec))
	return newRuling(res, err), err
}

// longRun returns the time limit of a long run.
func (r *Referee) longRun(spec *eventv1.JobSpec) time.Duration {
	return max(time.Minute, time.Duration(maxTimeoutMs(spec, r.jobs.policy().GetStandard()))*time.Millisecond)
}

// maxTimeoutMs returns the longest time for the referee's computation of a job. A segment may be unable to stop before
// the end of its chunk, which the referee cannot know in advance, so only its fuel limits it.
func maxTimeoutMs(spec *eventv1.JobSpec, p *eventv1.JobPolicy) uint32 {
	if spec.GetSegment() != nil {
		return policy.MaxTimeoutMs
	}
	return p.GetMaxExecutionTimeoutMs()
}

// newRuling converts the outcome of a run in a sandbox.
func newRuling(res result, err error) *eventv1.RecordReferee {
	if err != nil {
		return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: err.Error()}
	}
	return &eventv1.RecordReferee{
		Misfit:    res.misfit,
		Outcome:   eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED,
		Status:    eventv1.ResultStatus(res.Status),
		Output:    res.output.Ref(),
		Fuel:      res.FuelUsed,
		Detail:    secrecy.WithoutPath(res.Detail), // Viewers see the detail.
		Diagnosis: quorum.NewDiagnosis(eventv1.ResultStatus(res.Status), res.Detail, res.Errors),
	}
}

func budgetExhausted() *eventv1.RecordReferee {
	return &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET,
		Detail:  "the referee has used up its CPU time for this minute",
	}
}

// runInSandbox computes the chunk locally and stores its output, so that the output of the verdict
// can be downloaded. The result has been released.
func (r *Referee) runInSandbox(ctx context.Context, box *sandbox.Sandbox, spec *eventv1.JobSpec, timeout time.Duration) (result, error) {
	if err := r.loadModule(ctx, box, spec); err != nil {
		return result{}, err
	}
	res, err := r.compute(ctx, box, sample.Request{Spec: spec}, timeout)
	if err != nil {
		return result{}, err
	}
	defer res.release()
	return res, r.store(ctx, res)
}

func (r *Referee) loadModule(ctx context.Context, box *sandbox.Sandbox, spec *eventv1.JobSpec) error {
	if _, ok := proof.InputOf(spec); !ok || len(spec.GetModule()) != 32 {
		return errors.New("job names no module or input")
	}
	if r.memoryNeed(ctx, spec) > 0 {
		r.trimSandboxes(box, r.sharedData(spec.Shared))
	}
	name := [32]byte(spec.Module)
	if err := box.Reload(ctx, name); !errors.Is(err, sandbox.ErrNotLoaded) {
		return err
	}
	module, err := r.blobs.Get(ctx, name)
	if err != nil {
		return fmt.Errorf("module: %w", err)
	}
	return r.cache.load(name, func() error { return box.Load(ctx, name, module) })
}

// sharedData describes a job's shared data to the sandbox. It returns nil if the job has none.
func (r *Referee) sharedData(list []*eventv1.BlobRef) *sandbox.Shared {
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
