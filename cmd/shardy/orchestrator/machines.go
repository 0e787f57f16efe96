package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	checksPerWorker   = 4                // concurrent checks per trusted worker
	disconnectTimeout = 15 * time.Second // how long a check waits for a disconnected worker
)

// checkJobs runs the referee's computations on workers: on the operator's trusted workers or,
// during a trace, on one particular worker. A check is a job with one replica that no other worker
// may run, so it survives lost connections like any other job.
type checkJobs struct {
	o *Orchestrator

	// Number of waiters. It lets observe, which sees every verdict, skip the lock in the common
	// case of none.
	numWaiting atomic.Int32
	mu         sync.Mutex
	waiting    map[string][]chan struct{} // by job ID; guarded by mu
}

func newCheckJobs(o *Orchestrator) *checkJobs {
	return &checkJobs{o: o, waiting: map[string][]chan struct{}{}}
}

// observe wakes the goroutines that wait for a job when the facts end that job.
func (m *checkJobs) observe(to actors.Address, facts []events.Fact) {
	if to.Room != actors.JobType || m.numWaiting.Load() == 0 {
		return
	}
	switch facts[len(facts)-1].(type) {
	case *eventv1.TaskVerified, *eventv1.JobDeadLettered, *eventv1.JobCancelled:
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, ch := range m.waiting[to.ID] {
			close(ch)
		}
		delete(m.waiting, to.ID)
	}
}

// subscribe returns a channel that is closed when the job ends. The caller MUST call unsubscribe.
func (m *checkJobs) subscribe(id string) (done <-chan struct{}, unsubscribe func()) {
	m.numWaiting.Add(1)
	m.mu.Lock()
	defer m.mu.Unlock()
	ch := make(chan struct{})
	m.waiting[id] = append(m.waiting[id], ch)
	return ch, func() {
		m.numWaiting.Add(-1)
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.waiting[id] = slices.DeleteFunc(m.waiting[id], func(c chan struct{}) bool { return c == ch }); len(m.waiting[id]) == 0 {
			delete(m.waiting, id)
		}
	}
}

// trustedWorkerConnected reports whether any trusted worker is connected to this process.
func (m *checkJobs) trustedWorkerConnected() bool {
	for _, key := range m.o.cfg.Door.Referees {
		if _, _, here := m.o.gateway.Live(key); here {
			return true
		}
	}
	return false
}

// runOnTrustedWorker computes a chunk on a trusted worker. It returns nil if none computed it.
func (m *checkJobs) runOnTrustedWorker(ctx context.Context, spec *eventv1.JobSpec) *eventv1.RecordReferee {
	ruling, _ := m.compute(ctx, spec, m.trustedWorkerConnected)
	return ruling
}

// compute submits a check and waits for it for as long as connected reports that an eligible worker
// is connected. The ruling is nil if no worker computed the check.
func (m *checkJobs) compute(ctx context.Context, spec *eventv1.JobSpec, connected func() bool) (ruling *eventv1.RecordReferee, job string) {
	if !connected() {
		return nil, ""
	}
	check, err := m.newCheck(spec)
	if err != nil {
		m.o.cfg.Logger.Warn("cannot create a check job", "error", err)
		return nil, ""
	}
	// The job ID is derived from the spec, so a check that is requested again after a restart is
	// not computed twice.
	content, err := proto.MarshalOptions{Deterministic: true}.Marshal(check.Spec)
	if err != nil {
		return nil, ""
	}
	to := actors.JobAddress(events.DeriveEntityID([]byte("check"), content))
	return m.submit(ctx, to, check, connected), to.ID
}

func (m *checkJobs) submit(ctx context.Context, to actors.Address, check *eventv1.SubmitJob, connected func() bool) *eventv1.RecordReferee {
	done, unsubscribe := m.subscribe(to.ID)
	defer unsubscribe()
	reply, err := m.o.host.Do(ctx, to, &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: check}})
	if err != nil {
		if ctx.Err() == nil {
			m.o.cfg.Logger.Warn("cannot submit a check job", "error", err)
		}
		return nil
	}
	if was, ok := reply.(job.SubmitReply); ok && was.Existing {
		if ruling, ended := m.result(ctx, to); ended {
			return ruling
		}
	}
	if !m.wait(ctx, done, connected) {
		m.o.host.Tell(to, &eventv1.Command{Kind: &eventv1.Command_CancelJob{
			CancelJob: &eventv1.CancelJob{By: "referee", Reason: "no eligible worker is connected, or none computed it in time"},
		}}, nil)
		return nil
	}
	ruling, _ := m.result(ctx, to)
	return ruling
}

// wait waits for the check to end. It returns false if ctx ends first or if no eligible worker has
// been connected for disconnectTimeout.
func (m *checkJobs) wait(ctx context.Context, done <-chan struct{}, connected func() bool) bool {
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
// and other metadata.
func (m *checkJobs) newCheck(of *eventv1.JobSpec) (*eventv1.SubmitJob, error) {
	p := proto.CloneOf(m.o.policy.Load().GetStress())
	if p == nil {
		return nil, errors.New("the policy has no rules for single-replica jobs")
	}
	p.RequireAttestation = true
	return &eventv1.SubmitJob{Policy: p, Spec: &eventv1.JobSpec{
		Module: of.Module, Input: of.Input, Shared: of.Shared, FuelLimit: of.FuelLimit, Output: of.Output,
		MinMemoryBytes: of.MinMemoryBytes, Kind: eventv1.JobKind_JOB_KIND_CHECK, Only: of.Only,
	}}, nil
}

// result returns the worker's result for a check, or nil if there is none. ended reports whether
// the check has ended.
func (m *checkJobs) result(ctx context.Context, of actors.Address) (ruling *eventv1.RecordReferee, ended bool) {
	state, _, err := m.o.host.Inspect(ctx, of)
	s, ok := state.(job.State)
	if err != nil || !ok || s.Phase == job.Open {
		return nil, false
	}
	for i := range s.Slots {
		if r := &s.Slots[i].Result; s.Slots[i].Phase == job.SlotReturned {
			return &eventv1.RecordReferee{
				Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: r.Status, Misfit: r.Misfit, Output: r.Output, Fuel: r.Fuel,
				Detail: fmt.Sprintf("computed by the operator's machine %.8x, job %s", r.Worker, of.ID),
			}, true
		}
	}
	return nil, true
}
