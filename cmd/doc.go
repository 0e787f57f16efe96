// Package cmd is the top layer. Its subdirectories hold the binaries, which wire the lower layers
// together, and its tests enforce the repository's architecture.
//
// There are three binaries: shardy, the product; shardy-bench, a load generator; and shardy-sim,
// which simulates attacks on the verification logic in virtual time. The directory python-runtime
// builds the interpreter for Python jobs, and has no Go code.
//
// The main packages below shardy are:
//
//   - orchestrator: the server process, as a value that tests can start too.
//   - logserver: serves an event log to other processes.
//   - cli: the client commands, which submit, inspect, sign and audit.
//   - receipts: a worker's store of the receipts that orchestrators have signed.
//   - demo: the demonstration. Like the end-to-end tests, it uses the packages process and relay.
//   - examples: sample programs for jobs.
//   - e2e: the end-to-end tests.
//
// The commands parse flags and produce exit codes, text and JSON; shardy/JSON.md specifies the
// JSON. Entity decisions, wire formats and queries belong in the lower layers.
//
// Other programs should use only gateway/client, gateway/agent, events and events/kurrent, with the messages below
// proto. The released names of the other packages stay, but are not meant for new use. Packages below a directory
// named x are not offered at all: they are shared by the top-level directories, and may change in any release.
package cmd
