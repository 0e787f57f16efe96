// Package liveness tests that the orchestrator finishes its work and goes idle after any mix of faults.
//
// The test runs the real host, membership, gateway and worker agent in virtual time, as one process and as a cluster. The
// log's storage, the network and the execution of modules are simulated. One topology also runs the client of
// EventStoreDB, against the cluster of package kurrenttest. A seed fixes the workload and the schedule of
// faults. It does not fix the order in which goroutines run, so a failure may take several runs of its seed to repeat.
//
//	go test ./cmd/shardy/internal/liveness -seeds 10000     # seeds 1 to 10,000
//	go test ./cmd/shardy/internal/liveness -seed 42 -v      # one seed, with the logs of all processes
package liveness
