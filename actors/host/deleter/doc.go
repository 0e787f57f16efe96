// Package deleter deletes the content of jobs, pipelines and tenants while the deployment runs, and
// enforces retention periods.
//
// # The steps of a deletion
//
// Deletions are carried out one at a time, in the order of their numbers, by the member that the
// latest DeletionStarted names. It derives each step from the log, so it or its successor can
// continue after a crash at any point:
//
//  1. Each pipeline, and then each job, records ContentDeleted, which it refuses while it is open. Its
//     own stream thus orders the deletion against a requeue, a resumption, a review or a reuse.
//  2. The claims on uploads that only this work used are released.
//  3. The blobs that nothing holds any more (see package holdings) are erased, in rounds.
//  4. When a new look at the log finds nothing to do for steps 1 to 3, DeletionFinished is recorded.
//
// The index hands out this work in pages. Jobs and blobs are in the order of the log, so that a round that must free
// space copies only a few of the log's files. Otherwise a large deletion copies them once, before step 4 (purge.go).
//
// A cleanup is a deletion that the deleter requests by itself, for the states that work in segments no longer needs.
// A segment holds its states until its outcome is recorded and any review has ended. One that outvoted a worker holds
// them an hour longer than its chunk's job, so that the referee can confirm a slash. A ringer or a check of a segment
// holds them for a minute after its end, and such a ringer is cancelled after a day. None of these count towards a
// quota.
//
// # Failures and full disks
//
// A command or an erasure that fails for 30 seconds is skipped. The deletion does everything else, and ends as
// incomplete, so that later ones can run. It is then postponed: the deleter repeats its request as a new deletion until
// one of these retries is complete. At most four cleanups are postponed, and one enforcement of each tenant's retention
// period. Their retries then take the place of new ones. The first retry follows after a minute, and the intervals
// double up to an hour for each 65,536 blobs that remain.
//
// If the events of steps 1 and 2 do not fit on the disk, those steps alternate with step 3. A deletion that frees less
// than its events take is postponed before it reaches the space that erasures need. The last quarter of the
// disk's reserve is kept for erasures and for the deletions that users request.
//
// # Erasing while others write
//
// A writer first stores a blob, or finds it stored, and later appends a fact that uses it (see
// deletion.Uses), possibly at another member. A round must not erase the blob in between. It has
// four steps, each of which is a fact:
//
//   - Announced. The round lists its blobs. A member that has read the list closes its [Gate] for
//     them: calls that store one of them wait, and facts that would use one are refused with
//     actors.ErrErasing.
//   - Acknowledged. Each member records this once everything that had passed its gate before is
//     complete. From then on the log has every use of the listed blobs that this member will append.
//   - Decided. When all members and all owners of shards have acknowledged, no further use can
//     appear. The blobs that the log shows to be in use again are spared. The others count as
//     deleted, and only now are their bytes removed.
//   - Completed. Each member drops its caches of the blobs and opens its gate.
//
// A process that joins after the members were listed has joined after the announcement, and reads
// the deletions before its first append. A member that fails is not waited for once it has been
// declared lost and its shards have been taken, which fences its appends. If it was removing bytes and resumes, it
// cannot harm content that was stored after the round (see logread.Fence). An append that has timed out keeps its
// member from acknowledging until the log has answered its repetition.
//
// One case remains: a writer has stored a blob before the announcement, and its fact arrives after
// the completion. The gate therefore remembers erased blobs, and admits a fact that uses one only
// if the store has it again.
//
// So a fact either precedes the decision and saves its content, or is appended after the round with
// its content in the store, or is refused. Its sender then stores the content again: a client repeats
// its request, a worker sends its result again, and the referee and a pipeline repeat their work.
//
// # Logs that cannot fence
//
// On EventStoreDB, the append of a replaced process can arrive after the decision of a round that did not wait for it.
// Such a fact cannot be refused, but its acknowledgement can. Each read of the deletions gives a gate a lease of one
// second, and the deleter waits longer than that between the announcement and the decision. A fact that is in the log
// before the end of the lease under which it was admitted therefore saves its content. Any other fact passes the gate
// again after its append ([Gate.Confirm]), and if that fails, its sender gets actors.ErrErasing and stores the content
// again. Until it has, the fact's work treats the content as damaged.
//
// # Dropped history
//
// Package horizon drops the streams of complete deletions in the order of their numbers, and the log's base has the
// last of these numbers. A reader that finds a stream missing therefore reads the base afterwards, and continues from there.
//
// # Costs
//
// A deletion holds one page or one round in memory, and appends one fact for each job and upload. Each gate keeps 8
// bytes for an erased blob for an hour. A purge takes the log up to 32 MiB. Only failures take more: a deletion remembers
// the entities that it has skipped, and a retry holds 36 bytes for each blob whose erasure has failed.
//
// A worker's output that is listed in a round waits for the round's end. Its task can miss its deadline meanwhile, and
// is then computed again. On a log that cannot fence, each round takes a second longer, and each process reads the
// current deletion twice a second.
//
// # Assumptions
//
//   - Less than an hour passes between storing a blob and appending its fact. A sweep assumes the same. If history is
//     dropped sooner, that period applies, because a gate cannot learn what a dropped deletion has erased.
//   - On a log that cannot fence, the monotonic clock or the wall clock of a paused process advances.
package deleter
