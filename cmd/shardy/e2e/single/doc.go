// Package single tests one orchestrator and its workers through the command line: every client
// command, tokens and roles, running modules over files, dishonest workers, requeueing and editing
// dead letters, and evidence that third parties can check.
package single
