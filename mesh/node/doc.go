// Package node runs one orchestrator's ledger node. It combines the chain on disk, the peer-to-peer
// network and the consensus engine.
//
// While the process runs, a transaction that Submit accepted is resubmitted until it is committed
// or expires. A node that falls behind catches up automatically, from blocks or from a snapshot.
// When the node observes an equivocation, it submits the evidence to the ledger (an accusation)
// until the offender is slashed or no longer can be, even across restarts. Close stops every
// goroutine.
//
// The package only coordinates: package consensus orders transactions and package chain executes
// them. Uncommitted transactions are lost when the process exits. If the engine fails, Failed
// reports the error and the process must exit.
//
// The files are:
//
//	node.go         startup and shutdown
//	successor.go    moves to a genesis that continues the stored chain
//	ports.go        callbacks from the mesh and from block sync
//	supervise.go    catching up, running the engine, and restarting it when it is stuck
//	survey.go       makes a validator ask its peers before it signs
//	voted.go        records that the key has voted
//	submit.go       transactions from this orchestrator and its clients
//	pool.go         local transactions that are not yet committed
//	progress.go     notices that pending transactions get into no block
//	fees.go         limits gossiped transactions to those whose fees the sender can pay
//	follow.go       actions after each committed block
//	accuse.go       turns evidence into transactions
//	accusefile.go   stores pending accusations on disk
//	contradict.go   finds conflicting log checkpoints in blocks
package node
