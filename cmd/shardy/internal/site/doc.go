// Package site provides the support code for the end-to-end tests: the shardy binary, a deployment
// with its processes and API clients, jobs with known outputs, and checks on the event log.
//
// Its helpers wait for events or conditions rather than for fixed durations, and [Timeout] bounds
// every wait.
//
// The end-to-end tests are below cmd/shardy/e2e. They run the built binary as real processes, with real sockets and a log
// on disk, and inject faults into them. The -short flag skips all of them and builds no binary. A normal run includes
// the quick tests and representative fault tests with few rounds. SOAK_TESTS=1 runs every test at full size. A
// randomised test logs its seed, and the -seed flag repeats its random choices.
package site
