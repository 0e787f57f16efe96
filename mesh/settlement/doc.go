// Package settlement submits an orchestrator's verdicts to the ledger as transactions. It performs
// the I/O for actors/settle, which decides on payments, slashes and refunds.
//
// Each verdict in the log is paid once, even if the process is killed at any point. Jobs never wait
// for settlement, and settlement uses only a configured share of the CPU: the log serves as its
// queue, so falling behind delays payments but loses none. One Settlement handles one log with one
// key in one process. It uses about 700 bytes of memory per open job, and as much again for each of
// up to a few thousand queued operations. Operations that the account cannot afford wait until it
// is funded.
//
// If the ledger's rules allow it, jobs are paid in ranges of the log. A range closes Config.Linger after
// a short run, and once a minute under a long load. Its verdicts are stored in the directory
// Config.File + ".verdicts" before it is sent. They stay for at least 15 minutes after its payment, and
// then until Config.KeepVerdicts or Config.VerdictAge is reached.
//
// # Durability
//
// The settlement state is one file that is replaced atomically: write a new file, sync it, rename
// it, sync the directory. The file may lag behind the processed facts and blocks, which are then
// replayed, but it always contains every transaction that has been signed. After a crash:
//
//	before the file is written    nothing was signed; the same facts produce the same transactions
//	after that, before a submit   the transactions in the file are submitted after the restart
//	after a submit                the same transaction is submitted again, which has no effect
//	after its block               the block is replayed, starting from the height in the file
//
// The payments of a pipeline with a bound are held until it ends. Most of them are in immutable pages
// in the directory Config.File + ".held". A page is durable before the state file refers to it, and
// is removed after the file has ceased to. Open removes the pages that a crash has left behind. While
// open jobs have an escrow, the payments that wait for funds go there too, so that the log is read on.
//
// Open returns ErrDamaged for a corrupt file and ErrForeign for a file that belongs to another
// chain, key or log; it never replaces either with empty state. It returns ErrForgotten for a file
// older than the ledger's settlement records (evidence_blocks), because the file may be a copy from
// before payments that the ledger would no longer recognise as duplicates. That check ends once the
// ledger's set of paid results has all of them.
//
// # Starting without a state file
//
// Without a file, the log is processed from the start. Under version 2 of the rules, the ledger has the
// set of the results that are paid, whichever backup the log comes from. A state that is about to pay one of
// them in a range, such as an old copy, is refused, and Recover replaces it.
//
// A job that was paid under version 1 counts as paid once the local ledger shows that, or rejects it with
// ALREADY_SETTLED. Only jobs whose settlement record has expired could be paid twice. Until a range has
// added those payments to the set, log records that predate the state file are therefore skipped if they
// are older than the ledger's settlement records. Records older than Config.Since are skipped then too.
// Status.Passed counts both.
//
// How far back the ledger's records reach is known only once the local chain has a block from about
// the time when the state file was created, because the chain may have been lost together with the
// file and still be syncing. An anchor, or else a transfer to the sender itself, produces such a
// block. Until then, earlier records are not processed and Status.Stale is true.
//
// A new state also requests refunds for the escrows of jobs that the log lacks, as it does after a
// restore.
//
// Reset, which any dashboard operator can request for a projection, returns ErrRebuild, because a
// rebuild would cost fees and find nothing to pay. To start over deliberately, remove the file
// while the process is stopped.
//
// # Dropped history
//
// Whoever drops history from the log MUST respect Debts. The log then keeps every job that a new state would have to
// pay, and the record by which the state file recognises the log. A gap says how many results it replaces, so the
// others keep their numbers. A state that has not read up to the log's horizon, such as an old copy, is replaced by
// Open or Reset. Open also replaces a copy without ranges that still owes a dropped job. If a gap contradicts the ledger or
// may hide the beginning of an unrecorded branch, Apply fails with settle.ErrGap, and no later job is paid.
package settlement
