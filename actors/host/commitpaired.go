package host

import (
	"slices"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
)

// This part of the syncCommitter saves one call to a remote log for each chunk. A job's first result decides nothing,
// and is already durable in the stream of its slot, which reports it again whenever the job is loaded. The job
// therefore holds that report briefly, and appends it together with the next one.

// maxHold is how long a job holds a result while it waits for the next.
const maxHold = 250 * time.Millisecond

// A heldRequest is a RecordReplica request that has not been decided yet. It is also the message that ends its wait.
type heldRequest struct {
	req   *request
	timer *time.Timer
}

// pairable reports whether a request reports a result to the job of a chunk, and nothing waits for its facts.
func (e *entityActor) pairable(req *request) bool {
	if !e.loaded || req.cmd.GetRecordReplica() == nil ||
		req.kind != kindInternal || req.load != loadIfNeeded || req.onReply != nil {
		return false
	}
	// The accounts of allowances depend on the order of decisions across jobs.
	s, ok := e.entity.Look().(*job.State)
	return ok && s.Phase == job.Open && s.Spec.GetPipeline() != "" && s.Policy.GetMaxWrongPerMillion() == 0
}

// accept handles a request after any held one, or holds it.
func (s *syncCommitter) accept(e *entityActor, self *actor.PID, req *request) {
	if e.held != nil && e.pairable(req) {
		s.handlePair(e, e.takeHeld(), req)
		return
	}
	e.handleHeld()
	if !e.pairable(req) || e.entity.Look().(*job.State).Pending < 2 {
		e.handle(req, nil)
		return
	}
	held := &heldRequest{req: req}
	root := e.parent.host.system.Root
	e.held, held.timer = held, time.AfterFunc(maxHold, func() { root.Send(self, held) })
}

// takeHeld returns the held request, or nil, and forgets it.
func (e *entityActor) takeHeld() *request {
	held := e.held
	e.held = nil
	if held == nil {
		return nil
	}
	held.timer.Stop()
	return held.req
}

// handleHeld handles the held request, if there is one.
func (e *entityActor) handleHeld() {
	if req := e.takeHeld(); req != nil {
		e.handle(req, nil)
	}
}

// A pairedDecision is a decision that has been applied to the entity, but not appended.
type pairedDecision struct {
	decision actors.Decision
	effects  []actors.Effect
}

// handlePair decides two requests and makes one append for both. In any unusual case it leaves each of them to handle.
func (s *syncCommitter) handlePair(e *entityActor, reqs ...*request) {
	decided, drafts := e.decideTogether(reqs)
	var err error
	if len(decided) > 0 {
		var at events.Appended
		if at, err = s.append(e, reqs[0].shard, drafts); err == nil {
			e.expect = events.At(at.Rev)
			s.host.advanceHead(at.Pos)
		} else {
			e.loaded = false // The state includes facts that may not have been written.
		}
	}
	for i, req := range reqs {
		switch {
		case i >= len(decided) || err != nil && !unavailable(err):
			e.handle(req, nil)
		case err != nil:
			e.handle(req, &decided[i].decision)
		default:
			e.completeDurable(req, decided[i].decision, decided[i].effects)
		}
	}
}

// decideTogether decides the requests in order and applies their facts, until one yields none.
func (e *entityActor) decideTogether(reqs []*request) (decided []pairedDecision, drafts []events.Draft) {
	for _, req := range reqs {
		d, err := e.decideCommand(req)
		if err != nil || len(d.Facts) == 0 {
			break
		}
		more, err := events.Encode(e.origin(req), d.Facts)
		if err != nil {
			break
		}
		e.evolve(d.Facts)
		decided = append(decided, pairedDecision{decision: d, effects: e.entity.React(d.Facts)})
		drafts = slices.Concat(drafts, more)
	}
	return decided, drafts
}
