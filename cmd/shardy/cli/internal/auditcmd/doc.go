// Package auditcmd implements the commands that check finished work. The audit commands replay an event log, explain
// and re-check verdicts, export evidence bundles, and create and verify proofs against the log's signed Merkle tree.
// The verify command checks the files of a run with package provenance, and needs no log.
package auditcmd
