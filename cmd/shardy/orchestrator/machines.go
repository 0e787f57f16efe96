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
	checksPerWorker   = 4                // on each machine
	disconnectTimeout = 15 * time.Second // then the orchestrator computes itself
)

// machines are the workers that the operator named as referees. A check is a job of one replica that nobody else may have,
// so that it outlives lost connections like any other.
type checkJobs struct {
	o *Orchestrator

	numWaiting atomic.Int32 // how many wait: nearly always nobody does, and every verdict comes by
	mu         sync.Mutex
	waiting    map[string][]chan struct{} // by job; guarded by mu
}

func newCheckJobs(o *Orchestrator) *checkJobs {
	return &checkJobs{o: o, waiting: map[string][]chan struct{}{}}
}

// see wakes those who wait for a check.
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

// await is closed when the job ends; forget MUST be called.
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

// connected reports whether one of them is at this process's door.
func (m *checkJobs) trustedWorkerConnected() bool {
	for _, key := range m.o.cfg.Door.Referees {
		if _, _, here := m.o.gateway.Live(key); here {
			return true
		}
	}
	return false
}

// run has a chunk computed; nil when no machine did.
func (m *checkJobs) runOnTrustedWorker(ctx context.Context, spec *eventv1.JobSpec) *eventv1.RecordReferee {
	ruling, _ := m.compute(ctx, spec, m.trustedWorkerConnected)
	return ruling
}

// compute submits a check and waits for it, as long as somebody is here who may have it. The ruling is nil when nobody did it.
func (m *checkJobs) compute(ctx context.Context, spec *eventv1.JobSpec, connected func() bool) (ruling *eventv1.RecordReferee, job string) {
	if !connected() {
		return nil, ""
	}
	check, err := m.newCheck(spec)
	if err != nil {
		m.o.cfg.Logger.Warn("check was not made", "error", err)
		return nil, ""
	}
	// The same work has the same name: asked again after a restart, it is not computed again.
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
			m.o.cfg.Logger.Warn("check was not submitted", "error", err)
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
			CancelJob: &eventv1.CancelJob{By: "referee", Reason: "nobody who may compute it is connected, or has done so in time"},
		}}, nil)
		return nil
	}
	ruling, _ := m.result(ctx, to)
	return ruling
}

// wait ends with the check, or when those who may have it have been away for too long.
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

// check is the work of a job without whose it was.
func (m *checkJobs) newCheck(of *eventv1.JobSpec) (*eventv1.SubmitJob, error) {
	p := proto.CloneOf(m.o.policy.Load().GetStress())
	if p == nil {
		return nil, errors.New("the policy has no rules for jobs of one replica")
	}
	p.RequireAttestation = true
	return &eventv1.SubmitJob{Policy: p, Spec: &eventv1.JobSpec{
		Module: of.Module, Input: of.Input, Shared: of.Shared, FuelLimit: of.FuelLimit, Output: of.Output,
		MinMemoryBytes: of.MinMemoryBytes, Kind: eventv1.JobKind_JOB_KIND_CHECK, Only: of.Only,
	}}, nil
}

// ruling reads what the machine found; over says that the check has ended.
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
