// Package verify verifies ledger data that an untrusted orchestrator serves.
//
// Starting from a [Genesis], it verifies the chain of blocks ([VerifyChain]) and proofs of state ([CheckProof]), compares
// a worker's receipts with the ledger's settlements ([CheckReceipts]), and finds forks between orchestrators
// ([Comparison]). It fetches data through a [Source] and prints nothing.
//
// This package is not offered to other programs, and may change in any release.
package verify
