// Package cmd is the top layer. Its subdirectories hold the binaries, which wire the lower layers together, and its
// tests enforce the repository's architecture.
//
// There are four binaries: shardy, the product; shardy-worker, the worker alone; shardy-bench, a load generator; and
// shardy-sim, which simulates attacks on the verification logic in virtual time. The directories python-runtime and
// release hold the scripts that build the interpreter for Python jobs and the packages of a release.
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
// The main packages below internal are:
//
//   - server: the installed service, its certificates and reloaded files, and its part in a cluster.
//   - storage: the data directory, backups, and moves between logs.
//   - workercmd: the worker's commands, for both binaries that have them.
//   - cmdline and daemon: the conventions of the command lines and of the processes.
//
// The commands parse flags and produce exit codes, text and JSON; shardy/JSON.md specifies the JSON. Logic that
// deserves a test of its own belongs in the lower layers, such as gateway/client for preparing work and gateway/agent
// for the worker.
//
// Other programs should use gateway/client, gateway/agent, events and events/kurrent, with the messages below proto.
// The other packages in cmd/testdata/offered.txt keep their released names, but are not meant for new use.
package cmd
