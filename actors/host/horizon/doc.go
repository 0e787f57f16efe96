// Package horizon drops old events from the log, so that its size depends on open and recent work.
//
// The horizon is a point of the log. A stream is dropped as a whole when all its events precede the horizon and nothing
// needs it any more:
//
//   - A job, with its slots, when it is deleted, paid and erased. Its pipeline and the pipelines that have reused its
//     verdict must be deleted too. In a pipeline, a segment is dropped after the job of its chunk. Any other job in
//     segments is dropped after them, because a repeated request would derive the same IDs. They stay as long as it is
//     retained.
//   - A pipeline, when its deletion is complete, and its jobs and those whose verdicts it has reused are dropped. A
//     repeated request would derive the same IDs.
//   - An upload, when all its claims are released.
//   - A deletion, when it and all earlier ones are complete.
//   - A worker, when it is disconnected, none of its results has counted, and no operator has changed its standing.
//
// The stream of any other worker is truncated before a snapshot, that of a node's balances before a fact that lists
// all accounts, and those of the shards and the horizon before their latest facts (see catalog.TruncatedBefore).
// Everything else stays.
//
// On EventStoreDB, a dropped stream cannot begin again. Uploads and visitors therefore stay there, and so does a job
// to which something can still be appended (permanent.go).
//
// # What replaces the events
//
// Each run of dropped records becomes a gap (see events.Gap), which has the hashes that the Merkle tree needs and the
// counts that the numbering of results needs. The log's base has the state of the open work, the usage and the
// contributions at the horizon, because their totals cannot be derived from the remaining events. All other projections
// are rebuilt from those.
//
// The fact HorizonMoved lists the streams of a drop, and is appended atomically with it. A backup has the whole history,
// so a restore repeats each drop when it reaches its fact, and needs no more space than the original had.
//
// # Crashes
//
// A drop is atomic, and a [Horizon] keeps nothing outside the log. After a start, it reads the remaining events before
// the horizon once, in the background.
//
// This package is not offered to other programs, and may change in any release.
package horizon
