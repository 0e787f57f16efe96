package referee

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	checksPerWorker   = 4                // concurrent checks per trusted worker
	disconnectTimeout = 15 * time.Second // how long a check waits for a disconnected worker
)

// A timeLimit says whether the policy's maximum timeout applies to the check of a segment.
type timeLimit int

const (
	byPolicy timeLimit = iota
	byFuel
)

// checkJobs runs the referee's computations on workers: on the operator's trusted workers or, for
// [Referee.trace], on one of the workers in a dispute. Each computation, called a check, is
// submitted as a job with one replica that only those workers may run, so it survives lost
// connections like any other job.
type checkJobs struct {
	host          Host // set by Referee.Attach
	trusted       [][]byte
	secret        []byte
	connected     func(worker []byte, spec *eventv1.JobSpec) bool // and able to compute the job
	policy        func() *eventv1.Policy
	logger        *slog.Logger
	localCPU      func() time.Duration    // see Config.CPUPerMinute
	countWatchers func(job string, n int) // may be nil

	// numWaiting is the number of goroutines that wait for a job. It lets observe, which is called
	// for every job's events, skip the lock in the common case that there are none.
	numWaiting atomic.Int32
	mu         sync.Mutex
	waiting    map[string][]chan struct{} // by job ID; guarded by mu
}

func newCheckJobs(cfg Config) *checkJobs {
	connected := func(worker []byte, spec *eventv1.JobSpec) bool {
		return cfg.Connected(worker, spec.GetPool()) && (cfg.Fits == nil || cfg.Fits(worker, spec))
	}
	return &checkJobs{
		trusted: cfg.TrustedWorkers, connected: connected, policy: cfg.Policy, logger: cfg.Logger,
		localCPU: cfg.CPUPerMinute, secret: cfg.Secret, waiting: map[string][]chan struct{}{},
		countWatchers: cfg.CountWatchers,
	}
}

// observe is called with the new events of every entity. If they end a job, it wakes the goroutines
// that wait for that job.
func (j *checkJobs) observe(to actors.Address, facts []events.Fact) {
	if to.Room != actors.JobType || j.numWaiting.Load() == 0 {
		return
	}
	switch facts[len(facts)-1].(type) {
	case *eventv1.TaskVerified, *eventv1.JobDeadLettered, *eventv1.JobCancelled:
		j.mu.Lock()
		defer j.mu.Unlock()
		for _, ch := range j.waiting[to.ID] {
			close(ch)
		}
		delete(j.waiting, to.ID)
	}
}

// subscribe returns a channel that is closed when the job ends. The caller MUST call unsubscribe.
func (j *checkJobs) subscribe(id string) (done <-chan struct{}, unsubscribe func()) {
	j.numWaiting.Add(1)
	j.mu.Lock()
	defer j.mu.Unlock()
	ch := make(chan struct{})
	j.waiting[id] = append(j.waiting[id], ch)
	return ch, func() {
		j.numWaiting.Add(-1)
		j.mu.Lock()
		defer j.mu.Unlock()
		j.waiting[id] = slices.DeleteFunc(j.waiting[id], func(c chan struct{}) bool { return c == ch })
		if len(j.waiting[id]) == 0 {
			delete(j.waiting, id)
		}
	}
}

// runOnTrustedWorker computes a chunk on a trusted worker. It returns nil if none computed it. For
// a job with a pool, the worker must be a member.
//
// A segment's fuel limit can be that of its whole chunk, so only the policy's maximum timeout ends the wait for a worker
// that hangs. A segment that needs longer is left to the local sandbox. If that has no budget, the workers get it again.
func (j *checkJobs) runOnTrustedWorker(ctx context.Context, spec *eventv1.JobSpec, limit timeLimit) *eventv1.RecordReferee {
	connected := func() bool { return j.hasTrustedWorker(spec) }
	ruling, _ := j.compute(ctx, spec, limit, connected)
	if ruling == nil && ctx.Err() == nil && limit == byPolicy && spec.GetSegment() != nil && j.localCPU() == 0 {
		ruling, _ = j.compute(ctx, spec, byFuel, connected)
	}
	return ruling
}

func (j *checkJobs) hasTrustedWorker(spec *eventv1.JobSpec) bool {
	return slices.ContainsFunc(j.trusted, func(worker []byte) bool { return j.connected(worker, spec) })
}

// compute submits a check and waits for it for as long as connected reports that an eligible worker
// is connected. The ruling is nil if no worker computed the check.
func (j *checkJobs) compute(
	ctx context.Context, spec *eventv1.JobSpec, limit timeLimit, connected func() bool,
) (ruling *eventv1.RecordReferee, job string) {
	if !connected() {
		return nil, ""
	}
	check, err := j.newCheck(spec)
	if err != nil {
		j.logger.Warn("cannot create a check job", "error", err)
		return nil, ""
	}
	// The job ID is derived from the spec, so a check that is requested again after a restart is
	// not computed twice. A worker knows the spec, and anyone can ask for a proof that a stream exists,
	// so without the secret the ID would reveal which chunks are checked.
	content, err := proto.MarshalOptions{Deterministic: true}.Marshal(check.Spec)
	if err != nil {
		return nil, ""
	}
	kind := "check"
	if limit == byFuel {
		kind = "long check"
		check.Policy.MaxExecutionTimeoutMs = maxTimeoutMs(spec, check.Policy)
	}
	to := actors.JobAddress(events.DeriveEntityID([]byte(kind), j.secret, content))
	for {
		ruling, deleted := j.submit(ctx, to, check, connected)
		if !deleted {
			return ruling, to.ID
		}
		// The same work has been submitted again since a deletion, and needs a new check.
		to = actors.JobAddress(events.DeriveEntityID([]byte("check after"), []byte(to.ID)))
	}
}

// submit runs a check under the given ID, unless it reports that this job has been deleted.
func (j *checkJobs) submit(
	ctx context.Context, to actors.Address, check *eventv1.SubmitJob, connected func() bool,
) (ruling *eventv1.RecordReferee, deleted bool) {
	done, unsubscribe := j.subscribe(to.ID)
	defer unsubscribe()
	if j.countWatchers != nil {
		j.countWatchers(to.ID, 1)
		defer j.countWatchers(to.ID, -1)
	}
	reply, err := j.host.Do(ctx, to, &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: check}})
	if err != nil {
		deleted = errors.Is(err, actors.ErrDeleted)
		if ctx.Err() == nil && !deleted {
			j.logger.Warn("cannot submit a check job", "error", err)
		}
		return nil, deleted
	}
	if was, ok := reply.(job.SubmitReply); ok && was.Existing {
		if ruling, ended := j.result(ctx, to); ended {
			return ruling, false
		}
	}
	if !j.wait(ctx, done, connected) {
		j.host.Tell(to, &eventv1.Command{Kind: &eventv1.Command_CancelJob{
			CancelJob: &eventv1.CancelJob{By: "referee", Reason: "no eligible worker is connected, or none computed it in time"},
		}}, nil)
		return nil, false
	}
	ruling, _ = j.result(ctx, to)
	return ruling, false
}

// wait waits for the check to end. It returns false if ctx ends first or if no eligible worker has
// been connected for disconnectTimeout.
func (j *checkJobs) wait(ctx context.Context, done <-chan struct{}, connected func() bool) bool {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	last := time.Now()
	for {
		select {
		case <-done:
			return true
		case <-ctx.Done():
			return false
		case now := <-ticker.C:
			if connected() {
				last = now
			}
			if now.Sub(last) > disconnectTimeout {
				return false
			}
		}
	}
}

// newCheck returns a command that submits the same computation as the given job, without its tenant
// and other private metadata.
func (j *checkJobs) newCheck(of *eventv1.JobSpec) (*eventv1.SubmitJob, error) {
	p := proto.CloneOf(j.policy().GetStress())
	if p == nil {
		return nil, errors.New("the policy has no rules for single-replica jobs")
	}
	p.RequireAttestation = true
	return &eventv1.SubmitJob{Policy: p, Spec: &eventv1.JobSpec{
		Module: of.Module, Input: of.Input, Shared: of.Shared, FuelLimit: of.FuelLimit, Output: of.Output,
		MinMemoryBytes: of.MinMemoryBytes, Kind: eventv1.JobKind_JOB_KIND_CHECK, Only: of.Only, Pool: of.Pool,
		Title: of.Title, Labels: segment.OriginLabels(of),
	}}, nil
}

// result returns the worker's result for a check, or nil if there is none. ended reports whether
// the check has ended.
func (j *checkJobs) result(ctx context.Context, of actors.Address) (ruling *eventv1.RecordReferee, ended bool) {
	state, _, err := j.host.Inspect(ctx, of)
	s, ok := state.(job.State)
	if err != nil || !ok || s.Phase == job.Open {
		return nil, false
	}
	for i := range s.Slots {
		if r := &s.Slots[i].Result; s.Slots[i].Phase == job.SlotReturned && s.Deleted == nil {
			return &eventv1.RecordReferee{
				Outcome:   eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED,
				Status:    r.Status,
				Misfit:    r.Misfit,
				Output:    r.Output,
				Fuel:      r.Fuel,
				Detail:    fmt.Sprintf("computed by the operator's machine %.8x, job %s", r.Worker, of.ID),
				Diagnosis: r.Diagnosis,
			}, true
		}
	}
	return nil, true
}
