// Package proof provides the means to check a result: the checksum by which replicas are compared,
// the worker's signed attestation, the orchestrator's receipt for recorded results, and pluggable
// verifiers for other kinds of proof.
//
// Equal results have equal checksums, and an attestation binds a result to one attempt of one slot.
// Neither shows that a result is correct; the job's verdict decides that.
package proof
