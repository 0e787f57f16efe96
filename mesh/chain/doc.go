// Package chain stores a ledger on disk: the genesis, every block with its certificate and
// receipts, and periodic snapshots of the state. The state itself is held in memory, and Open
// rebuilds it from the newest snapshot and the blocks after it.
//
// A block is durable before any reader can observe it. It is stored only if it extends the previous
// block and its certificate, Merkle roots, signatures and execution result are valid; see
// [Chain.Accept]. After a crash at any byte, the same blocks produce the same state.
//
// The package neither orders blocks (see package consensus) nor fetches them (see package
// blocksync). The whole state must fit in memory. If the disk loses data that it reported as
// synced, Open fails, unless only the last block is affected, in which case that block is dropped.
//
// The directory contains:
//
//	lock                            held by the process that has the chain open
//	genesis                         the encoded genesis
//	blocks/<first height>.blocks    a segment: consecutive block records (record.go)
//	blocks/<first height>.index     record offsets of a full segment; rebuilt if missing
//	validators                      proofs of validator set changes; never pruned (changes.go)
//	snapshots/<height>/             a manifest and chunks (snapshots.go)
//
// Open recovers from a crash at each of these points:
//
//	while writing a block record       the torn tail was never acknowledged and is truncated
//	while writing a validator change   likewise; a complete change without its block is also truncated
//	after writing a block record       the block is kept, as if it had been acknowledged
//	while creating a segment           the temporary file is removed
//	while writing a snapshot           the temporary directory is removed
//	while pruning segments             the oldest are removed first, so the rest has no gap
//	while installing a snapshot        it is either complete or absent; if complete, the older blocks are removed
package chain
