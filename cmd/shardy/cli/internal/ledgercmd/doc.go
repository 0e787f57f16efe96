// Package ledgercmd implements the ledger and genesis commands, and the subcommands of "shardy worker" that use the ledger.
// It parses flags, signs and submits transactions, and prints results. Package mesh/verify verifies blocks, proofs and
// receipts.
package ledgercmd
