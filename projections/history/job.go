package history

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// job is one that has not ended for good.
type job struct {
	dead    bool
	raced   bool     // a former owner of its shard has dispatched one of its slots, unknown to the new owner
	results []result // of this round
}

// result is one that the job counts.
type result struct {
	slot   uint32
	worker string
}

func (j *job) find(slot uint32) int {
	if j == nil {
		return -1
	}
	return slices.IndexFunc(j.results, func(r result) bool { return r.slot == slot })
}

func (j *job) has(slot uint32) bool { return j.find(slot) >= 0 }

// takeJob follows a job from its acceptance to its end.
func (c *Checker) checkJob(id string, r *events.Record) {
	j := c.jobs[id]
	switch r.Type {
	case "JobSubmitted":
		if r.Rev != 0 {
			c.addFault(OneEnd, "the job is accepted again")
			return
		}
		c.counts.Jobs++
		c.jobs[id] = &job{}
	case "TaskVerified":
		if j == nil && corrects(r) {
			return
		}
		if c.checkOpen(j, r.Type) {
			c.checkPayment(j, r)
			c.end(id)
		}
	case "JobCancelled":
		if c.checkOpen(j, r.Type) {
			c.end(id)
		}
	case "JobDeadLettered":
		if j == nil && corrects(r) {
			c.jobs[id] = &job{dead: true}
			c.counts.Ended--
			c.counts.Dead++
			return
		}
		if c.checkOpen(j, r.Type) {
			j.dead, j.results = true, nil
			c.counts.Dead++
		}
	case "JobRequeued", "JobDiscarded":
		if j == nil || !j.dead {
			c.addFault(OneEnd, "%s, and the job is no dead letter", r.Type)
			return
		}
		c.counts.Dead--
		if j.dead = false; r.Type == "JobDiscarded" {
			c.end(id)
		}
	case "ReplicaReturned":
		c.recordResult(j, r)
	}
}

// corrects reports whether a verdict takes the place of a wrong one.
func corrects(r *events.Record) bool {
	fact, err := events.Decode(*r)
	return err == nil && events.Corrects(fact)
}

// closes reports whether a job is open that a verdict ends.
func (c *Checker) checkOpen(j *job, verdict string) bool {
	if j != nil && !j.dead {
		return true
	}
	c.addFault(OneEnd, "%s, and the job has ended before or was never accepted", verdict)
	return false
}

func (c *Checker) end(id string) {
	c.counts.Ended++
	delete(c.jobs, id)
}

// count notes a result that the job takes.
func (c *Checker) recordResult(j *job, r *events.Record) {
	fact, err := events.Decode(*r)
	f, ok := fact.(*eventv1.ReplicaReturned)
	if err != nil || !ok || j == nil {
		return
	}
	if j.has(f.Slot) {
		c.addFault(PaidOnce, "the job counts the result of slot %d again", f.Slot)
		return
	}
	j.results = append(j.results, result{f.Slot, string(f.Worker)})
}

// lateDispatch notes that a former owner of the shard has dispatched a slot. On a log that cannot refuse this, the new owner
// may give another slot of the job to the same worker. The vote counts that worker once, and the ledger pays it once.
func (c *Checker) markRaced(slot string) {
	if id, _, err := actors.ParseSlotID(slot); err == nil && c.jobs[id] != nil {
		c.jobs[id].raced = true
	}
}

// pay looks at whom a verdict pays.
func (c *Checker) checkPayment(j *job, r *events.Record) {
	fact, err := events.Decode(*r)
	f, ok := fact.(*eventv1.TaskVerified)
	if err != nil || !ok {
		return
	}
	paid := make([]result, 0, len(f.Agreeing))
	for _, slot := range f.Agreeing {
		now := result{slot: slot}
		if i := j.find(slot); i >= 0 {
			now = j.results[i]
		}
		for _, p := range paid {
			switch {
			case p.slot == slot:
				c.addFault(PaidOnce, "slot %d is paid twice", slot)
			case p.worker == now.worker && now.worker != "" && !(c.Unfenced && j.raced):
				c.addFault(PaidOnce, "worker %x is paid for slots %d and %d", now.worker, p.slot, slot)
			}
		}
		paid = append(paid, now)
	}
}
