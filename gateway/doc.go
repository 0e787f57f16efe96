// Package gateway is the WebSocket endpoint for workers. It turns each connection into a session, translates the
// worker's messages into commands, and translates effects into messages to the worker. It makes no decisions about
// jobs: the entities decide whether a result is correct, a worker is trustworthy or a task is late.
//
// # Design
//
// Each worker key has one entry, with one lock, one timer and one task table. The table outlives the worker's
// connections, and the entry is dropped when the worker has neither a session nor tasks. Package
// gateway/internal/tasktable makes all decisions about tasks, and has the diagram of their states. This package tells
// the table what has happened, and queues the table's messages and commands before it releases the lock. The worker
// therefore sees the decisions in the order in which they were made.
//
//	effects (Deliver, Recall) ----+                 +--> messages --> socket.Conn
//	socket.Conn --> wire.Reader --+--> Table.Step --+--> commands --> Orchestrator.Tell
//	the timer, other members -----+        ^        +--> read an input, record a result
//	                                       |                           |
//	                                       +---------------------------+
//
// Nothing blocks under the lock. Inputs are read and results are checked and stored without it, and their completion is
// another event. A task whose input is cached is passed to the connection by the goroutine that delivers it. The
// connection's writer sends all queued messages with one system call, and one reply for all results that were recorded
// since its last write.
//
// A session owns whatever ends with its connection: the handshake, benchmarks, the status that the dispatcher sees, and
// the progress of transfers.
//
// # Guarantees
//
//   - A result reaches its slot only after it has been checked (token, length, digest, shape,
//     finite numbers, fuel, signature and any additional proof).
//   - The input of a job with a pool, and the tickets for its module and shared data, go only to
//     current members of that pool.
//   - A result is acknowledged only after it is durable in the log.
//   - A task never follows its own cancellation on a connection.
//   - When a connection ends, its tasks are stripped (taken from the worker, so that their slots
//     can be assigned again), either at once or after a grace period in which the worker may
//     reconnect. If it returns later with their results, those still reach the slots that are open.
//   - Every recorded result appears in a signed receipt within seconds. If that receipt is lost with
//     a connection or a process, the worker can request it from any gateway that has the same log.
//   - A deadline is extended while its task waits for a transfer that keeps a minimum rate.
//   - No worker can use more memory, time or benchmark capacity than [Config] allows.
//   - In a cluster, a worker keeps its tasks when it moves to another member's gateway, and when
//     the member that owns their slots dies.
//
// # Memory
//
// All sessions share one budget for payloads (budget.go), and no transfer waits for another worker's. An input that does
// not fit is read from the blob store while it is sent. A result that does not fit arrives in a temporary file (package
// gateway/internal/spool), and is in memory only while it is checked and stored. A result without a task is read and
// discarded. Beyond the budget, a connection holds at most about 1 MiB, and its tasks with their tiny
// inputs. The latest reports of running tasks have a limit of their own (reports.go).
//
// An input or an output above 16 MiB is never in memory as a whole, if the worker supports blocks. The worker downloads
// such an input, and the gateway requests the blocks of such an output (collector.go), each of which is a payload.
//
// # Refusals
//
// A request that is refused before the WebSocket upgrade gets an HTTP error with a Shardy-Error
// header:
//
//	403  Origin       the page's origin is not allowed
//	429  RATE         too many handshakes or connections from one address, or too many handshakes in total
//	503  UNAVAILABLE  the gateway is full, or its process is isolated from the cluster
//	503  DRAINING     the gateway is shutting down
//
// After the upgrade, a refusal is an Error or Rejected message followed by a close frame. See
// wire.CloseCode for the codes.
//
// # Related packages
//
// These are wire (message encoding, without I/O), socket (one connection), agent (the worker's side, with its sandbox),
// operator (the API for submitting work, resolving dead letters, reading and auditing) and written (parsing of
// hand-edited files and numbers).
//
// Other programs should use only gateway/client, gateway/agent, events and events/kurrent, with the messages below
// proto. The released names of the other packages stay, but are not meant for new use.
package gateway
