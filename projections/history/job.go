package history

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// job is an open job or a dead letter.
type job struct {
	dead    bool
	raced   bool     // a former owner of the shard dispatched a slot without the new owner's knowledge
	results []result // results of the current round
}

// result is a result that the job has counted.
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

// checkJob tracks a job from its submission to its end.
func (c *Checker) checkJob(id string, r *events.Record) {
	j := c.jobs[id]
	switch r.Type {
	case "JobSubmitted":
		if r.Rev != 0 {
			c.addFault(OneEnd, "the job was submitted a second time")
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
			c.addFault(OneEnd, "%s for a job that is not a dead letter", r.Type)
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

// corrects reports whether r is a verdict that replaces an earlier, wrong verdict on the same job.
func corrects(r *events.Record) bool {
	fact, err := events.Decode(*r)
	return err == nil && events.Corrects(fact)
}

// checkOpen reports whether j is open, so that a verdict may end it. If not, it adds a fault.
func (c *Checker) checkOpen(j *job, verdict string) bool {
	if j != nil && !j.dead {
		return true
	}
	c.addFault(OneEnd, "%s for a job that has already ended or was never submitted", verdict)
	return false
}

func (c *Checker) end(id string) {
	c.counts.Ended++
	delete(c.jobs, id)
}

// recordResult records a result that the job counts.
func (c *Checker) recordResult(j *job, r *events.Record) {
	fact, err := events.Decode(*r)
	f, ok := fact.(*eventv1.ReplicaReturned)
	if err != nil || !ok || j == nil {
		return
	}
	if j.has(f.Slot) {
		c.addFault(PaidOnce, "the job counted the result of slot %d twice", f.Slot)
		return
	}
	j.results = append(j.results, result{f.Slot, string(f.Worker)})
}

// markRaced records that a former owner of the shard dispatched a slot. On a log that cannot reject
// such a write, the new owner may assign another slot of the job to the same worker. The vote
// counts that worker once, and the ledger pays it once.
func (c *Checker) markRaced(slot string) {
	if id, _, err := actors.ParseSlotID(slot); err == nil && c.jobs[id] != nil {
		c.jobs[id].raced = true
	}
}

// checkPayment checks that a verdict pays no slot and no worker twice.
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
