// Package orchestrator assembles the server process that accepts jobs and assigns them to workers.
// It wires together the event log (embedded or remote, and optionally served to other processes),
// the blob store, the projections, the entity host, the worker gateway, the operator API, the
// dashboard, module validation, benchmark challenges and the referee. If the orchestrator shares a
// ledger with others, it also starts the mesh and settlement.
//
// The process is a value: [New] builds it from a [Config], and [Orchestrator.Run] serves until its
// context ends. The shardy command and the end-to-end tests therefore run the same program. The
// package itself makes no decisions about jobs or workers.
package orchestrator
