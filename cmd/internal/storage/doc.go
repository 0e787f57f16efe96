// Package storage manages the stores of a deployment: its event log, its data directories and its blob store (the
// bucket). It knows the layout of a data directory, and refuses stores that do not belong together. The subpackage
// backup copies a deployment to a destination and restores it, and logcopy moves it to another log.
//
// # Identity
//
// All three stores hold the deployment's identity, a random ID. The directories and the bucket also hold a bookmark,
// which is a reference to a recent event. A log that has the right identity but lacks that event is an older copy,
// unless it has dropped history since, and its horizon has passed the event.
//
// The log is the authority on the identity. The identity is written in the following order, so that there is exactly
// one identity and one bucket even after a crash between any two steps, or when many processes start at once:
//
//  1. A process generates a random ID and writes a claim, a small file named after that ID, to its bucket.
//  2. It appends the ID to the log, unless another process has already appended one.
//  3. A process whose bucket has the claim for the log's ID writes that ID to the bucket's identity file and removes
//     the claim.
//  4. It writes the ID to deployment.json in its data directory.
//
// Readers check the stores in the opposite order. A [Monitor] writes the bookmarks, which lag behind the log by up to a
// second in a directory and ten seconds in the bucket. After a crash, a log that has lost only events newer than the
// bookmarks is therefore accepted.
//
// # Other invariants
//
//   - A release refuses a directory or a log with rules or facts that it does not know (format.go). One that skipped a
//     fact could, for example, accept a revoked token.
//   - Of the two logs of a [Move], at most one is usable at any time.
//   - A log that has lost events records a restore before [Stores.Adopt] accepts it. Its checkpoints then get a new
//     origin, and cannot conflict with published ones (restore.go).
//   - Files that root has written are given to the service's user, who could not open them otherwise. [HandOver] and
//     [RepairOwner] do nothing for any other caller. They follow no link below their directory, because its owner could
//     add one that leads to the system's files.
package storage
