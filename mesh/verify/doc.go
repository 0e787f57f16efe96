// Package verify verifies ledger data that an untrusted orchestrator serves. It lets workers and auditors check a
// ledger without running a node. It fetches data through a [Source], and prints nothing.
//
// The only root of trust is a [Genesis], whose hash the user must know from another source. A value counts as verified
// if it belongs to a block that a quorum has signed, and each change of the validators since the genesis was certified
// by the previous set.
//
//   - [VerifyChain] executes every transaction again if it can start at block 1. Otherwise it checks hashes and
//     signatures, as a light client.
//   - [CheckProof] verifies one entry of the state, such as a balance, without any connection.
//   - [CheckReceipts] compares a worker's receipts with the settlements. For a result that was left unpaid, it returns
//     a claim that anyone with the genesis can verify.
//   - A [Comparison] finds the first block at which orchestrators differ, and [ConflictingVotes] the validators that
//     signed both.
//
// Data that fails verification is a [RejectedError], or a finding in the report. Any other error says only that the
// check could not proceed.
//
// A source can withhold blocks and transactions, so nothing here shows that a block is the latest. A quorum of
// validators, including former ones, can certify a false block.
//
// This package is not offered to other programs, and may change in any release.
package verify
