// Package e2e holds the end-to-end tests. They run the built binary as real processes, with real
// sockets and a log on disk, and inject faults into them.
//
// The tests are in these packages:
//
//   - single: one orchestrator and its workers, driven through the command line.
//   - demo: the demo command in each of its modes.
//   - faults: kill -9, silent networks, full disks and log server crashes.
//   - cluster: several orchestrator processes that share one log.
//   - federation: several operators that share one ledger.
//   - tab: browser tabs as workers.
//   - windows: the binary for Windows, under Wine.
//   - released: the stored data and the Python API of released versions.
//   - site: the support code that the other packages share.
//
// The -short flag skips all of these tests and builds no binary. A normal run includes the quick
// tests and representative fault tests with few rounds. SOAK_TESTS=1 runs every test at full size.
// A randomised test logs its seed, and the -seed flag repeats its random choices.
package e2e
