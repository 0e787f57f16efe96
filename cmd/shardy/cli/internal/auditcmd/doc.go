// Package auditcmd implements the audit commands, which replay an event log, explain and re-check verdicts, export
// evidence bundles, and create and verify proofs against the log's signed Merkle tree.
package auditcmd
