// Package agent implements the worker's side of the worker protocol. An [Agent] keeps a session with an orchestrator,
// runs the tasks that it is assigned in a [Runner], and returns signed results.
//
// # Guarantees
//
//   - The agent keeps each result, across any number of reconnects, until the orchestrator has acknowledged it or no
//     longer wants it.
//   - It verifies the digest of all data that it receives, and the signature of every receipt, before using them.
//   - It checks each address that an orchestrator names, so that an operator cannot direct it into its owner's network.
//   - A module that fails is a result, which is signed like any other. A failure of this machine is not: the agent
//     reports it, and another worker gets the task.
//
// A long task of a resumable module is saved in Config.SaveDir every few minutes, and when the agent pauses or stops. The
// next agent with that directory continues it (saving.go and parking.go). Other tasks are held in memory only, and the
// orchestrator reassigns them if the process exits.
//
// # Sessions and tasks
//
// A session is one connection: a handshake, any benchmarks, and then tasks (session.go). The tasks belong to a table
// that outlives sessions (tasktable.go). A new session lists them in its handshake, and drops those that the
// orchestrator does not let it continue. A worker that receives the same computation under a new token continues its
// run.
//
// The orchestrator sends only as many tasks as the agent has credits. The agent asks for one per runner, and for as
// many as it finishes while a result is being replaced by the next task (credits.go). If that takes 100 ms and a task
// 10 ms, it queues about ten per runner. A distant worker thus stays busy with tiny tasks, and one with long tasks
// leaves few behind.
//
// Waking a sandbox costs more than a tiny task. A runner therefore takes the tasks that are already waiting for the
// same module as a batch, whose results share a write. A batch ends after 20 ms, and the task in progress then
// continues alone, so a long task holds back no other.
//
// # Subpackages
//
// An agent serves one operator. The worker program combines agents with these packages:
//
//   - sandbox runs modules in confined child processes, and gpu runs kernels.
//   - saves keeps the progress of long tasks on disk.
//   - operators runs an agent for each operator, and sharing divides the cores and sandboxes between them.
//   - limits applies the settings and commands of the machine's owner.
//   - pay reads an operator's terms, and forwards the earnings.
//   - service starts the worker at login.
//
// This is one of the four packages that other programs should use: gateway/client calls the API, gateway/agent embeds a
// worker, and events and events/kurrent read the log. Their messages are below proto.
package agent
