// Package host runs the entity types of package actors as supervised actors over the event log.
//
// # Guarantees
//
//   - No caller, observer or worker learns of a fact before it is durable.
//   - An entity decides one command at a time, on the state that its stream gives.
//   - An entity that fails or is evicted from memory is rebuilt from the log and keeps its deadline.
//   - Commands between entities and timers are never dropped. Their number is bounded by the open slots. Backpressure
//     applies only to external callers, which get ErrBusy when an entity's mailbox is full.
//   - While the log is unavailable, external callers get events.ErrUnavailable at once and all other work waits.
//     Deadlines that expire during the outage are postponed, so that no worker is blamed for it.
//
// Effects run at least once, not exactly once. An entity repeats its open effects when it is loaded, and their
// receivers are idempotent.
//
// # The path of a command
//
// Do and Tell hash the entity's address to a shard. The shard's parent loads the entity on demand and puts the request
// in its mailbox. The entity's actor then takes these steps:
//
//  1. Decide turns the state and the command into facts, or refuses the command.
//  2. The facts are appended to the entity's stream at the expected revision.
//  3. Evolve applies the facts to the state, and React derives the effects.
//  4. The internal effects start: commands to other entities, deadlines and messages to the dispatcher.
//
// The post-commit action runs when step 4 is complete and the log has synced the facts:
//
//  5. The observers are notified.
//  6. The caller gets its reply.
//  7. The external effects start: delivering and recalling tasks, asking the referee, and the chunk work of pipelines.
//
// A command that produces no facts, such as a refusal or a duplicate, is answered after the entity's earlier facts are
// durable, because the answer depends on them. Loading an entity waits for them too. Entities wait only for the log,
// never for each other. In a cluster, the stream is read again before an external caller is refused.
//
// These steps (command.go) are the same for every entity type. A type's declaration (package declare) tells the host
// about its commands, and the three types that the dispatcher and the checks must follow have hooks (hooks.go).
//
// # Modes
//
// The steps are the same in every mode. The modes differ in where the sync falls, and in how other writers are kept
// out. New derives the mode from the Config, and the modes live behind the interface committer.
//
//	mode            chosen by                    sync         other writers
//	append-ahead    Log implements events.Ahead  after 2      the embedded log locks its directory
//	synchronous     any other Log                within 2     expected revisions only
//	fenced          Fence                        within 2     a takeover closes Host.Fenced
//	cluster         Cluster                      within 2     expected revisions; late writes are reloaded
//	fenced cluster  Cluster and Fence            within 2     a takeover moves the shard to its new owner
//	pipelined       the same, events.Chainer     after 2      the same
//
// In append-ahead mode, step 2 returns as soon as the facts have their positions. Steps 3 and 4, the entity's next
// commands and the decisions of other entities all proceed while the sync is pending, so one sync can cover a whole
// chain of decisions. Steps 5 to 7 run later, one action at a time, on the goroutine of the post-commit queue.
//
// This is safe because the log becomes durable in the order of its positions. An internal effect can only lead to
// further appends, which get later positions, so a crash that loses a fact also loses everything that was derived from
// it. Nothing outside the process has seen the lost facts, because replies, observers and external effects wait for the
// sync. If the sync fails, the caller gets the error, and steps 5 and 7 are skipped.
//
// Pipelined mode brings this to a remote log, where an append can fail after the entity has gone on. Only jobs and
// slots run ahead, and their appends form one chain for each ownership of a shard (package ahead): the log writes a
// prefix of the chain, and the host learns exactly which, even across an outage. Effects start at once only if they can
// lead to nothing but later appends of the same chain; the others join steps 5 to 7. A job and its slots share a shard,
// so that covers the whole life of a job.
//
// If an append of a chain fails, usually because another member has taken the shard, the shard is released and its
// state is discarded, including what the dispatcher has derived from it. Each request that was not written goes to the
// shard's next owner, unless it is the effect of an append that was not written either. That owner may be this process
// again, with a new chain. To keep such failures rare, an append that merely guesses that its stream is empty waits for
// the chain and is then made synchronously, as are the decisions of jobs with an allowance (commitchain.go).
//
// In all other modes, step 2 returns only when the facts are durable, and the entity's own goroutine runs steps 3 to 7
// before it takes the next command. A fenced append succeeds only if no other process has taken the shard since this
// one did. If the outcome of an append is unknown, the entity waits for the log and then searches its stream for the
// command's ID, so that the command is not applied twice. The job of a chunk appends its first result together with
// the next one (commitpaired.go).
//
// In every mode, observers see the facts of one entity in order. There is no such guarantee across entities.
//
// # Waiting jobs have no actors
//
// A backlog can hold far more jobs than fit in memory as actors. A job that waits for its first worker has no deadline
// and no attempt in progress, and the dispatcher's matcher already holds the data needed to choose a worker for it.
// Such a job therefore exists only as its stream and an entry in the matcher. A new job keeps its actor for a few
// seconds, because most jobs are dispatched by then, and is evicted afterwards (backlog.go). After a restart, the
// recovery scan queues such jobs straight from the log without starting their actors (recovery.go). When a worker is
// found, the dispatcher loads the job to get its spec and policy, and then sends the assignment to the slot.
//
// # Use of protoactor-go
//
// The host uses the library's actors, supervision and remote addressing. It does not use its persistence, cluster,
// futures, receive timeouts, stash, bounded mailboxes or exponential backoff strategy: each was measured to lose
// messages or to race.
//
// # Rolling upgrades
//
// The members of a cluster decide under the lowest rules version among them. A command that needs a later one is
// reduced to what that version knows, or refused with ErrUpgrading (upgrade.go). These restrictions add up while a
// member is old.
//
// Below version 8, a deletion that fails is not postponed, so later ones wait for it. A new sweep stores no table, a
// long task does not reuse the results of a shorter time limit, and a completed pipeline cannot be resumed. A repeated
// command that reaches an old member starts a second pipeline. A deleted dead letter is not discarded. A slot
// does not wait for a worker that has saved its task, and a run always waits for its first check. A chunk that gets
// more memory starts again. Inputs and output limits above 64 MiB and shared data above 1 GiB are refused, states
// stay small, and replicas do not share an upload.
//
// Below version 7, claims of fuel are not checked. A lean member reuses verdicts only once it and a full member are
// upgraded. Long tasks run whole with a warning, and a stated segment length is refused.
//
// Below version 6, new pipelines get no sample and cannot have a bound. Each lost connection uses an attempt, and late
// results are refused.
//
// Below version 5, a crash can delay the correction of a verdict, and old members reuse the verdicts of banned workers.
// A job with damaged content is dispatched again, an interrupted upload is not deleted with its pipeline, and a module
// that once timed out cannot be admitted.
//
// With version 3:
//
//   - Pools, backups, deletions, retention, reductions, runtimes and tenants' settings are refused. Old members do not
//     keep tenants from using each other's content.
//   - Tokens can be changed only in the file, without an expiry, and old members must then restart.
//   - A pipeline uploads its whole input first, and has at most 100,000 chunks and 256 open jobs. It never reuses
//     verdicts, and cannot be resumed.
//   - There are no spares, deadline extensions, quarantines or packs. A worker's limit on chunks applies once it
//     reconnects after the upgrade.
package host
