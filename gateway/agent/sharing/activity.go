package sharing

import (
	"time"

	"github.com/shardy-network/orchestrator/gateway/agent/pay"
)

// This file describes how fast a worker may compute, and what it is doing for one operator.
//
// The worker protocol has no pause. A paused worker asks for no tasks, keeps its own only within their deadlines, and
// hands them back by leaving. Pausing therefore works with every orchestrator, and gives a worker no new rights.

// A Pace is the state of a worker's sandboxes. Later values are more restrictive.
type Pace int

const (
	Full    Pace = iota
	Reduced      // the sandboxes are slower than their benchmark
	Paused       // the sandboxes are suspended; the session stays open for up to ShortPause
	Offline      // the worker hands its tasks back at once, and disconnects
	// Stopped means that the whole process is about to be suspended, and could not hand its tasks back later. It does
	// so first.
	Stopped
)

const (
	// ShortPause is the longest pause during which a worker keeps its tasks.
	ShortPause = 30 * time.Second
	// DeadlineMargin is the time that handing back a task may take.
	DeadlineMargin = 2 * time.Second
)

// A Session holds the facts that decide whether a worker stays connected.
type Session struct {
	Pace         Pace
	PausedFor    time.Duration
	Benchmarking bool
	Drained      bool // the worker has sent Drain, and has no tasks left
}

// MustLeave reports whether the worker has to hand back its tasks and disconnect. A missed deadline would count
// against it, and a benchmark that includes a pause could lower its tier. A departure does neither.
func (s Session) MustLeave() bool {
	if s.Pace == Paused && (s.Benchmarking || s.PausedFor >= ShortPause) {
		return true
	}
	return s.Pace >= Offline || s.Drained
}

// maxWait is the longest time for which a task waits behind other operators' tasks. Another worker may be idle.
const maxWait = 10 * time.Second

// Progress holds the facts that decide whether a worker keeps an unfinished task.
type Progress struct {
	Limit     time.Duration // 0 if there is none
	Elapsed   time.Duration
	Started   bool
	Slowed    bool // by a pause, a CPU share or other programs
	Displaced bool // by other operators
}

// Late reports whether the task must be handed back. A task that nothing has delayed is left to time out, because it
// may be too long for every worker.
func (p Progress) Late() bool {
	switch {
	case p.Limit == 0 || !p.Slowed && !p.Displaced:
		return false
	case p.Displaced && !p.Started: // No work is lost yet.
		return p.Elapsed >= min(p.Limit/4, maxWait)
	}
	return p.Elapsed >= p.Limit-min(DeadlineMargin, p.Limit/2)
}

// Status is a snapshot of the work for one operator. Its texts may come from the operator and its clients.
type Status struct {
	Server      string   `json:"server"`
	Name        string   `json:"name"`
	Description string   `json:"description"`
	Connected   bool     `json:"connected"`
	Tier        uint32   `json:"tier"`            // 0 unless the worker is admitted
	Holds       []string `json:"holds,omitempty"` // the reasons for which it asks for no tasks
	Running     []Task   `json:"running"`         // oldest first
	Held        int      `json:"held"`            // includes queued tasks and unacknowledged results
	Recorded    uint64   `json:"recorded"`
	Rejected    uint64   `json:"rejected"`
	Failed      uint64   `json:"failed"`
	Bytes       int64    `json:"bytes"` // sent and received

	Benchmarking bool `json:"benchmarking"`

	Standing       Standing `json:"standing,omitempty"`
	StandingReason string   `json:"standing_reason,omitempty"`
	// Agreed and Contradicted are from the operator's record, which covers earlier starts too. They may be minutes old.
	Agreed       uint64 `json:"agreed"`
	Contradicted uint64 `json:"contradicted"`
	HandedBack   uint64 `json:"handed_back"` // tasks that were returned because of a pause or a delay
	// LastError is the latest failure of a connection, a task or the cache. An admission clears it.
	LastError      string    `json:"last_error,omitempty"`
	LastErrorAt    time.Time `json:"last_error_at,omitzero"`
	OfferedRelease string    `json:"offered_release,omitempty"` // the version of the worker that the operator offers

	Pay pay.Status `json:"pay"`
}

// A Standing says why an operator gives the worker no tasks. It is empty for a worker in good standing.
type Standing string

const (
	Drained     Standing = "drained"
	Quarantined Standing = "quarantined"
	Banned      Standing = "banned"
)

// A Task is a task that has started.
type Task struct {
	Title   string    `json:"title"` // empty unless the client has published one
	Started time.Time `json:"started"`
}
