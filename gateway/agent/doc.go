// Package agent implements the worker's side of the worker protocol. An [Agent] keeps a session
// with an orchestrator, runs the tasks that it is assigned, and returns signed results.
//
// The agent keeps each result, across any number of reconnects, until the orchestrator has
// acknowledged it or no longer wants it. It verifies the digest of all data that it receives, and
// the signature of every receipt, before using them. Tasks are held in memory only: if the process
// exits, the orchestrator reassigns them to other workers.
//
// This is one of the four packages that other programs should use: gateway/client calls the API, gateway/agent embeds
// a worker, and events and events/kurrent read the log. Their messages are below proto.
package agent
