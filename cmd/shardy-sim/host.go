package main

import (
	"fmt"
	"math/rand/v2"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A host stands in for the actor runtime. It runs the real entities, their timers and the real
// matcher in virtual time. It is used by one goroutine.
type host struct {
	clock
	env      environment
	rng      *rand.Rand
	match    *dispatch.Matcher
	entities map[actors.Address]actors.Entity
	timers   map[actors.Address]uint64 // generation of each entity's timer
	open     map[string]bool           // the jobs that the matcher knows; without any, its periodic checks are skipped
	err      error                     // ends the simulation
}

// An environment is the part of a simulation outside the entities and the matcher.
type environment interface {
	// observe is called for each fact of a decision, when the entity has applied them all.
	observe(from actors.Address, fact events.Fact)
	// perform is called for each effect that the host does not handle.
	perform(effect actors.Effect)
}

var entityTypes = map[string]actors.Kind{
	actors.JobType:        &job.EntityType,
	actors.AssignmentType: &assignment.EntityType,
	actors.PipelineType:   &pipeline.EntityType,
	actors.WorkerType:     &worker.EntityType,
}

func newHost(env environment, seed uint64) *host {
	return &host{
		env:      env,
		rng:      rand.New(rand.NewPCG(seed, 2)),
		match:    dispatch.New(dispatch.Config{}),
		entities: map[actors.Address]actors.Entity{},
		open:     map[string]bool{},
		timers:   map[actors.Address]uint64{},
	}
}

// step runs the next action, and places the slots that can be placed after it.
func (h *host) step() {
	do := h.next()
	h.match.Advance(h.nowUs)
	do()
	for _, p := range h.match.Match(h.rng.Uint64(), h.nowUs, 1<<20) {
		err := h.execute(actors.SlotAddress(p.Job, p.Slot), &eventv1.Command{Kind: &eventv1.Command_DispatchSlot{DispatchSlot: p.Dispatch}})
		if err != nil { // The slot has been cancelled meanwhile.
			h.match.Release(actors.Release{Job: p.Job, Holder: actors.Holder{Slot: p.Slot, Worker: p.Dispatch.Worker}})
		}
	}
}

func (h *host) watchStragglers() {
	h.every(dispatch.StragglerInterval.Microseconds(), func() {
		if len(h.open) == 0 {
			return
		}
		for _, t := range h.match.Stragglers(h.nowUs, nil) {
			h.tell(t.To, t.Command)
		}
	})
}

func (h *host) job(id string) *job.State {
	return h.entities[actors.JobAddress(id)].Look().(*job.State)
}

// tell queues a command that may be out of date when it arrives.
func (h *host) tell(to actors.Address, cmd *eventv1.Command) {
	h.schedule(0, func() { _ = h.execute(to, cmd) })
}

// require executes a command, and ends the simulation if it is refused.
func (h *host) require(to actors.Address, cmd *eventv1.Command) {
	if err := h.execute(to, cmd); err != nil {
		h.err = fmt.Errorf("%s refused %T: %w", to.Stream(), cmd.Kind, err)
	}
}

// execute decides a command, applies the facts and performs the effects. It returns the entity's refusal.
func (h *host) execute(to actors.Address, cmd *eventv1.Command) error {
	e := h.entities[to]
	if e == nil {
		e = entityTypes[to.Room].Open(to.ID)
		h.entities[to] = e
	}
	cmd.AtUs = h.nowUs + 1
	d, err := e.Decide(actors.Rules, cmd)
	if err != nil {
		return err
	}
	for _, fact := range d.Facts {
		if err := e.Evolve(fact); err != nil {
			h.err = err
		}
	}
	if len(d.Facts) > 0 {
		d.Effects = e.React(d.Facts)
	}
	for _, fact := range d.Facts {
		h.env.observe(to, fact)
	}
	for _, effect := range d.Effects {
		h.route(to, effect)
	}
	return nil
}

func (h *host) route(from actors.Address, effect actors.Effect) {
	switch e := effect.(type) {
	case actors.Tell:
		h.tell(e.To, e.Command)
	case actors.Arm:
		h.timers[from]++
		generation := h.timers[from]
		h.schedule(e.AtUs-h.nowUs, func() {
			if h.timers[from] == generation {
				_ = h.execute(from, e.Command)
			}
		})
	case actors.Disarm:
		h.timers[from]++
	case actors.Seek:
		h.open[e.Job] = true
		h.match.Seek(e)
	case actors.Hold:
		h.match.Hold(e)
	case actors.Release:
		h.match.Release(e)
	case actors.Withdraw:
		h.match.Withdraw(e)
	case actors.Forget:
		delete(h.open, e.Job)
		h.match.Forget(e.Job)
	default:
		h.env.perform(effect)
	}
}

func (h *host) acknowledge(t *actors.Task) {
	h.tell(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_AckTask{AckTask: &eventv1.AckTask{Token: t.Token}}})
}

// returnResult answers a task. The slot ignores the answer if the attempt is over.
func (h *host) returnResult(t *actors.Task, status eventv1.ResultStatus, output *eventv1.BlobRef) {
	result := &eventv1.ReturnResult{Token: t.Token, Status: status, Output: output, Fuel: 1}
	_ = h.execute(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: result}})
}
