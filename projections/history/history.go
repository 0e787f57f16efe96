// Package history holds a whole log against what must be true of every run, whatever died in it: each accepted job ends
// once, no slot is in two hands, nobody is paid twice for one result, and nothing is written for a shard by a process that
// no longer has it.
//
// It promises to name every record that breaks one of these rules, in one reading of the log from its first record, and
// to keep in memory only what has not ended. It does not ask whether a decision was right: that is package audit's. A job
// that is still open when the log ends is counted, and is no fault: whoever knows that all work was done looks at the
// count.
package history

import (
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Rule names what a record breaks.
type Rule string

// The rules.
const (
	OneEnd   Rule = "one_end"   // a job that was accepted ends once; a dead letter may be opened again
	OneToken Rule = "one_token" // a slot is in the hands of one worker at a time
	PaidOnce Rule = "paid_once" // a result counts once, and a worker has one of a job
	OneOwner Rule = "one_owner" // who writes for a shard has taken it last
)

// Fault is a record that breaks a rule.
type Fault struct {
	Rule   Rule
	Detail string
}

// Counts is what a log's history comes to.
type Counts struct {
	Jobs       uint64 `json:"jobs"`        // accepted
	Ended      uint64 `json:"ended"`       // for good: verified, cancelled or discarded
	Dead       uint64 `json:"dead"`        // dead letters that nobody has ruled over
	Open       uint64 `json:"open"`        // no verdict yet
	Live       uint64 `json:"live"`        // slots in the hands of a worker
	Takeovers  uint64 `json:"takeovers"`   // shards that went from one process to another
	LateWrites uint64 `json:"late_writes"` // records of a process that no longer had the shard
}

// Checker reads a log in its order. It belongs to one goroutine.
type Checker struct {
	// Unfenced says that the log takes no appends on conditions. Late writes are then counted and are no fault: the
	// revisions of the streams join them to one history.
	Unfenced bool

	counts Counts
	jobs   map[string]*job   // open ones and dead letters, by id
	live   map[string]holder // slots in the hands of a worker, by id
	shards owners
	found  []Fault // of the record that is being taken
}

// holder is who has a slot.
type holder struct {
	attempt uint32
	token   uint64
}

// New makes a checker that has read nothing.
func New() *Checker { return &Checker{jobs: map[string]*job{}, live: map[string]holder{}} }

// Counts is what was read so far.
func (c *Checker) Counts() Counts {
	n := c.counts
	n.Open, n.Live = uint64(len(c.jobs))-n.Dead, uint64(len(c.live))
	return n
}

func (c *Checker) addFault(rule Rule, format string, args ...any) {
	c.found = append(c.found, Fault{rule, fmt.Sprintf(format, args...)})
}

// Take reads the next record of the log and says what it breaks. What is no fact of its stream it passes over. The answer
// holds until the next call.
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

// takeSlot follows who holds a slot.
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
			c.addFault(OneToken, "attempt %d is given out while attempt %d is in the hands of a worker", f.Attempt, now.attempt)
		}
		if job, slot, err := actors.ParseSlotID(id); err == nil && c.jobs[job].has(slot) {
			c.addFault(OneToken, "attempt %d is given out although the job has the slot's result", f.Attempt)
		}
		c.live[id] = holder{f.Attempt, f.Token}
	case *eventv1.AssignmentStripped:
		c.release(id, f.Attempt, "stripped")
	case *eventv1.ResultReturned:
		c.release(id, f.Attempt, "returned")
	}
}

// release takes a slot out of the hands of its worker.
func (c *Checker) release(id string, attempt uint32, how string) {
	if now, held := c.live[id]; !held || now.attempt != attempt {
		c.addFault(OneToken, "attempt %d is %s and was in nobody's hands", attempt, how)
		return
	}
	delete(c.live, id)
}
