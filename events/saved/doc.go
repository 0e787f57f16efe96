// Package saved keeps state that is derived from the event log in the data directory, so that a start reads only
// the events since the last save.
//
// All such state follows the same rules:
//
//   - It is saved atomically with its format and an [Anchor], which is the last event that it reflects.
//   - It is used again only if its checksums hold, its format is the current one, and the log has that event at
//     the same position. Otherwise it is discarded, and its owner reads the log from the start. That covers a
//     damaged file, another log, a copy of the log, and a log that was restored to an earlier state.
//   - It is saved soon after it changes, also if no further event follows. The events that must be read after a
//     crash are therefore those of some seconds, whatever the length of the log.
//   - If one event changes more rows of a table than fit in memory, they are saved in parts. The table is discarded
//     if the process stops between the first part and the last.
//   - A failed save is logged, and does not affect the answers. The state stays in memory until a save succeeds.
//
// If history was dropped from the log, the start of the log no longer yields totals. The log then keeps the state of
// some snapshots at its horizon, and they are rebuilt from there.
//
// A [Snapshot] suits state that its owner holds in memory, such as the open jobs. A [Table] suits state that
// grows with the history, because it reads from the disk only the rows that are asked for.
//
// This package is not offered to other programs, and may change in any release.
package saved
