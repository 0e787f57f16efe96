package tasktable

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An Event is an input of [Table.Step]. The events that come from a connection MUST come from the current one, that is,
// after its [Connected] and before the event that ends it.
type Event interface{ isEvent() }

// event is embedded in each type that implements Event.
type event struct{}

func (event) isEvent() {}

// Grace is a period in which an absent worker keeps a task. The zero value is none.
type Grace struct {
	Until  time.Time
	Reason eventv1.StripReason // for giving the task back, if the worker does not return with it
}

// Origin tells why a task is delivered.
type Origin uint8

const (
	// Dispatched is a new attempt.
	Dispatched Origin = iota
	// Restored is an attempt that a slot has read from the log. The worker may hold it already.
	Restored
	// Transferred is an attempt that another gateway has handed over during the worker's handshake.
	Transferred
)

// Deliver passes an attempt to the table. It may be repeated.
type Deliver struct {
	event
	Task   actors.Task
	Origin Origin
	Grace  Grace // applies if the task has to wait for the worker's handshake

	// These fields describe the connected worker, if there is one.
	Forbidden    bool // it may not compute the jobs of the task's pool
	Draining     bool
	Unresponsive bool // it has not acknowledged an earlier task in time
}

// RecallReason tells why a slot recalls an attempt.
type RecallReason uint8

const (
	// Final means that the slot has no use for a result.
	Final RecallReason = iota
	// TimedOut means that a deadline has passed. The slot accepts a late result.
	TimedOut
	// Absent means that the worker was not connected. The slot accepts a late result.
	Absent
)

// Recall tells that a slot has ended an attempt.
type Recall struct {
	event
	Token  uint64
	Reason RecallReason
	Detail string // for the worker
}

// Authenticated tells that the worker has proved its key on a new connection. The rest of the handshake depends on the
// gateway, so no awaited task expires before Until.
type Authenticated struct {
	event
	Until     time.Time
	Held      []uint64 // the tokens that the worker reports
	Clustered bool     // other gateways may have tasks of the worker
}

// Connected makes a connection the current one. It replaces any other.
type Connected struct {
	event
	Began     time.Time // when the connection was opened
	Held      []uint64  // the tokens that the worker reports
	Clustered bool      // unknown tokens may be claimed later
	Proven    bool      // the worker needs no benchmark, so it will be admitted soon
	Draining  bool
	MayRun    func(pool string) bool
}

// Profiled tells how many tasks the worker claims to run at once.
type Profiled struct {
	event
	Cores int
}

// Admitted tells that tasks may be sent on the current connection.
type Admitted struct {
	event
	PartialInput []byte // the hash of the input whose start the worker has kept, if any
}

// Disconnected ends the current connection.
type Disconnected struct {
	event
	Grace   Grace
	Leaving bool // the worker has announced its departure, and gets no grace period
	// Reason and Detail explain why the tasks are given back if there is no grace period. Without a Reason the tasks
	// stay assigned, and the table forgets them.
	Reason eventv1.StripReason
	Detail string
}

// Moved tells that the worker has connected to another gateway. It ends the current connection, if there is one.
type Moved struct {
	event
	Held []uint64 // the tokens that the worker has reported there
}

// Writable tells how many bytes of inputs the connection can take.
type Writable struct {
	event
	Space uint64
}

// Loaded answers a Load action: the task's input is at hand.
type Loaded struct {
	event
	Token uint64
}

// Undeliverable answers a Load or Assign action that has failed.
type Undeliverable struct {
	event
	Token  uint64
	Reason eventv1.StripReason
	Detail string
}

// Acked is the worker's acknowledgement of tasks.
type Acked struct {
	event
	Tokens []uint64
}

// Saved is the worker's report that it has a save of a task on its disk.
type Saved struct {
	event
	Token uint64
}

// Failed is the worker's report that it will not finish a task.
type Failed struct {
	event
	Token      uint64
	Detail     string
	HandedBack bool // the worker is short of CPU time
	NotStarted bool
	Draining   bool // the worker is draining or leaving
}

// Uploading tells that the worker has announced a large result.
type Uploading struct {
	event
	Token, Size uint64
}

// Signed tells that a result has arrived without its output, whose blocks must be requested. It may be repeated. A Result
// follows once the output is stored.
type Signed struct {
	event
	Token uint64
}

// Result tells that a result has arrived.
type Result struct {
	event
	Token     uint64
	Upload    time.Duration // the time that its payload took to arrive
	Queued    time.Duration // the time for which the task waited at the worker, as the worker claims
	Malformed bool          // the payload violates the protocol, which only the current attempt's slot needs to know
	MayRun    func(pool string) bool
}

// Settled answers a Record action: the result needs no further work. If Reason is set, the result has not reached its
// slot, and the task is given back.
type Settled struct {
	event
	Token  uint64
	Reason eventv1.StripReason
	Detail string
}

// Postponed answers a Record action: the result cannot be stored now. The worker sends it again after reconnecting.
type Postponed struct {
	event
	Token   uint64
	Grace   Grace // applies if the worker is absent
	NotKept bool  // the gateway had no space for the payload
}

// ResultLost answers a RecordParked action: there was no memory to keep the result.
type ResultLost struct {
	event
	Token uint64
}

// Replied tells that replies to results have been passed to the connection.
type Replied struct {
	event
	Tokens []uint64
}

// Credits is the number of tasks that the worker offers to hold.
type Credits struct {
	event
	Credits int
}

// Transfers describes the payloads on the connection. It is sent periodically while there are any.
type Transfers struct {
	event
	Sending   bool     // data for the worker keeps the minimum rate
	InTransit []uint64 // the sent tasks whose inputs have not arrived completely, in ascending order
	Receiving bool     // the worker's results keep the minimum rate
	Pending   bool     // a result is arriving now
	// Collecting is the token of a task whose blocks keep the minimum rate or are being stored, or 0.
	Collecting uint64
}

// Downloading tells that the worker waits for modules or shared data.
type Downloading struct {
	event
	Size     uint64        // in bytes
	HeldBack time.Duration // the time since the last such event for which this process has delayed the download
	Mirrors  time.Duration // the time that the worker may spend on trying mirrors
}

// Quarantined tells that the worker must stop all of its tasks.
type Quarantined struct{ event }

// Banned tells that the worker will not be admitted again.
type Banned struct{ event }

// PoolsChanged tells that the worker may have been removed from a pool.
type PoolsChanged struct {
	event
	MayRun func(pool string) bool
}

// Forget removes the tasks that lapsed no later than Until.
type Forget struct {
	event
	Until time.Time
}

// Tick tells that the time which [Table.Wake] returned may have come.
type Tick struct {
	event
	// ResumedAt is the end of this process's last pause. No worker loses a task for being late before GraceEnd.
	ResumedAt, GraceEnd time.Time
	// Closing is set if the gateway accepts no more workers. Awaited tasks then stay assigned for the next start.
	Closing bool
}
