// Package history checks a whole log against the invariants that must hold whatever crashes
// occurred: every accepted job ends once, no slot is held by two workers at once, no result is paid
// twice, and no process writes for a shard that it no longer owns.
//
// A [Checker] reports every record that violates an invariant. It needs one pass over the log from
// the first record, and keeps only unfinished jobs in memory. It does not check whether decisions
// were correct; package audit does that. A job that is still open at the end of the log is counted
// but is not a fault. A caller that expects all work to be finished should check [Counts].
package history

import (
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Rule names an invariant.
type Rule string

// These are the invariants that a Checker enforces.
const (
	OneEnd   Rule = "one_end"   // an accepted job ends once; a dead letter may be requeued
	OneToken Rule = "one_token" // a slot is held by one worker at a time
	PaidOnce Rule = "paid_once" // a result is counted once, and a worker is paid once per job
	OneOwner Rule = "one_owner" // only the latest owner of a shard writes for it
)

// A Fault describes how a record violates an invariant.
type Fault struct {
	Rule   Rule
	Detail string
}

// Counts summarises the log that has been read.
type Counts struct {
	Jobs       uint64 `json:"jobs"`        // accepted jobs
	Ended      uint64 `json:"ended"`       // jobs that were verified, cancelled or discarded
	Dead       uint64 `json:"dead"`        // dead letters not yet requeued or discarded
	Open       uint64 `json:"open"`        // jobs without a verdict
	Live       uint64 `json:"live"`        // slots currently held by a worker
	Takeovers  uint64 `json:"takeovers"`   // moves of a shard from one process to another
	LateWrites uint64 `json:"late_writes"` // records written by a former owner of the shard
}

// A Checker checks the records of a log in order. It is not safe for concurrent use.
type Checker struct {
	// Unfenced states that the log does not support conditional appends. Writes by a shard's former
	// owner are then counted but are not faults, because stream revisions still order them into one
	// history.
	Unfenced bool

	counts Counts
	jobs   map[string]*job   // open jobs and dead letters, by job ID
	live   map[string]holder // slots held by a worker, by slot ID
	shards owners
	found  []Fault // faults of the current record
}

// holder identifies the attempt that holds a slot.
type holder struct {
	attempt uint32
	token   uint64
}

// New returns a Checker for a log that is read from its beginning.
func New() *Checker { return &Checker{jobs: map[string]*job{}, live: map[string]holder{}} }

// Counts returns the totals for the records read so far.
func (c *Checker) Counts() Counts {
	n := c.counts
	n.Open, n.Live = uint64(len(c.jobs))-n.Dead, uint64(len(c.live))
	return n
}

func (c *Checker) addFault(rule Rule, format string, args ...any) {
	c.found = append(c.found, Fault{rule, fmt.Sprintf(format, args...)})
}

// Take checks the next record of the log and returns its faults. It ignores records that are not
// valid facts of their stream. The result is valid until the next call.
func (c *Checker) Take(r *events.Record) []Fault {
	c.found = c.found[:0]
	entityType, id, _ := strings.Cut(r.Stream, "-")
	c.checkOwner(entityType, id, r)
	switch entityType {
	case actors.JobType:
		c.checkJob(id, r)
	case actors.AssignmentType:
		c.checkSlot(id, r)
	}
	return c.found
}

// Forget ends the stream of a job or a slot that was dropped from the log, and may begin again. A dead letter then
// counts as ended.
func (c *Checker) Forget(stream string) {
	switch entityType, id, _ := strings.Cut(stream, "-"); {
	case entityType == actors.AssignmentType:
		delete(c.live, id)
	case entityType == actors.JobType && c.jobs[id] != nil:
		if c.jobs[id].dead {
			c.counts.Dead--
		}
		c.end(id)
	}
}

// checkSlot tracks which attempt holds a slot.
func (c *Checker) checkSlot(id string, r *events.Record) {
	switch r.Type {
	case "AssignmentDispatched", "AssignmentStripped", "ResultReturned":
	case "AssignmentDeadLettered", "AssignmentCancelled":
		delete(c.live, id)
		return
	default:
		return
	}
	fact, err := events.Decode(*r)
	if err != nil {
		return
	}
	now, held := c.live[id]
	switch f := fact.(type) {
	case *eventv1.AssignmentDispatched:
		if held {
			c.addFault(OneToken, "attempt %d was dispatched while a worker still held attempt %d", f.Attempt, now.attempt)
		}
		if job, slot, err := actors.ParseSlotID(id); err == nil && c.jobs[job].has(slot) {
			c.addFault(OneToken, "attempt %d was dispatched although the job already has the slot's result", f.Attempt)
		}
		c.live[id] = holder{f.Attempt, f.Token}
	case *eventv1.AssignmentStripped:
		c.release(id, f.Attempt, "stripped")
	case *eventv1.ResultReturned:
		c.release(id, f.Attempt, "returned")
	}
}

// release ends an attempt, and reports a fault if that attempt does not hold the slot.
func (c *Checker) release(id string, attempt uint32, how string) {
	if now, held := c.live[id]; !held || now.attempt != attempt {
		c.addFault(OneToken, "attempt %d was %s although no worker held it", attempt, how)
		return
	}
	delete(c.live, id)
}
