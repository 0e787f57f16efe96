// Package tasktable decides what happens to the tasks of one worker at a gateway.
//
// A [Table] belongs to a worker's key and outlives the worker's connections. Each of its tasks is in one [State], and
// only [Table.Step] changes it. Step takes an [Event] and the current time, and returns the resulting messages and
// commands as a list of [Action] values. The package uses no clock, lock, goroutine or map order, so the same events
// always give the same actions.
//
// The caller MUST hold one lock while it calls Step and queues the actions, and MUST queue them in their order. Work
// that takes time, such as reading an input or recording a result, starts with an action and ends with another event.
// The table then decides again, because the task may have been recalled in the meantime. Timeouts need a single timer:
// the caller sends [Tick] at the time that [Table.Wake] returns.
//
// The table keeps these invariants, which its test checks for all short sequences of events:
//
//   - A task is not sent before Welcome, or while the table remembers its cancellation. Nor is it sent to a worker that
//     is known to hold it, unless that is the only way to get its result.
//   - A task does not disappear. It is recorded, recalled by its slot, given back to its slot or handed to another
//     gateway, and it is given back at most once. The only exception is a gateway that shuts down, whose tasks stay
//     assigned so that they can be resumed.
//   - A worker that reports a task in its handshake keeps it, unless the slot has closed or the time limit has passed.
//   - The dispatcher is told that a worker is gone only when no task counts against the worker's credits.
//   - The table of a worker that stays away becomes empty, apart from suspended and lapsed tasks.
//
// A table holds no payloads, and no positions in the data of a connection. Its size is bounded: the dispatcher limits
// the assigned tasks by the worker's credits, the protocol limits the unclaimed ones, the table limits the cancelled
// ones, the suspended ones lapse after a day, and the caller limits the lapsed ones with [Forget].
//
// Slots fence every result by its token, so a mistake in this package can waste work but cannot change a verdict.
package tasktable
