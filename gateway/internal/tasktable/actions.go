package tasktable

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Kind tells what an action does, and which of its fields are set.
type Kind uint8

// These actions are messages for the worker. They occur only while it is connected.
const (
	// Welcome lists the Tokens that the worker may resume.
	Welcome Kind = iota
	// Assign sends Task with the input that has just been loaded.
	Assign
	// Cancel tells the worker to drop Tokens, for the reason in Detail.
	Cancel
	// Reply tells the worker the outcome of the result that has just been settled.
	Reply
	// ReplyDuplicate answers a result whose Task is already being recorded.
	ReplyDuplicate
	// ReplyStale answers a result whose Task is of no use.
	ReplyStale
	// Reconnect asks the worker to reconnect and to send its results again.
	Reconnect
)

// These actions are commands for the slot of Task.
const (
	// RecordAck tells the slot that the worker acknowledged the task At that time.
	RecordAck Kind = Reconnect + 1 + iota
	// RecordSave tells the slot that the worker is connected, and has saved the task.
	RecordSave
	// Extend moves the slot's deadline to Timeout from now.
	Extend
	// GiveBack sends Strip for a task that the table no longer counts as assigned.
	GiveBack
	// TakeBack sends Strip for a task that stays in flight until the slot recalls it.
	TakeBack
	// Blame gives back a task that the worker could not run, for the reason in Detail.
	Blame
)

// These actions inform the dispatcher.
const (
	// Withhold sets the worker's credits to zero. Its tasks still count against them.
	Withhold Kind = Blame + 1 + iota
	// Pause withholds the worker's credits briefly, because it has handed a task back.
	Pause
	// Moving tells that a download of the worker makes progress.
	Moving
	// Gone removes the worker.
	Gone
)

// These actions are work for the caller.
const (
	// Load reads the input of Task. [Loaded] or [Undeliverable] answers it.
	Load Kind = Gone + 1 + iota
	// Record records the result that has just arrived for Task, with Timing. [Settled] or [Postponed] answers it.
	Record
	// Park keeps the result that has just arrived for an unclaimed Task, if there is memory for it.
	Park
	// RecordParked is like Record for the parked result of Task. [ResultLost] may answer it too.
	RecordParked
	// Discard frees the parked result of Task.
	Discard
	// Transfer hands Task to the gateway to which the worker has moved.
	Transfer
	// CountStale counts a message about a token that is not in flight.
	CountStale
)

// An Action is an output of [Table.Step]. The Task of an action that concerns an unknown attempt has only a token.
type Action struct {
	Kind    Kind
	Task    actors.Task
	Tokens  []uint64
	Detail  string
	Strip   *eventv1.StripSlot
	At      time.Time
	Timeout time.Duration
	Timing  Timing
}

// Timing divides the time between a task's acknowledgement and its result.
type Timing struct {
	// SinceAck is the whole time, or 0 if the acknowledgement did not arrive at this gateway. The slot needs it if the
	// log has no acknowledgement.
	SinceAck time.Duration
	// NotRunning is the part in which the worker uploaded results, or in which the task waited for earlier tasks.
	NotRunning time.Duration
}
