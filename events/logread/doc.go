// Package logread has the loops with which state is derived from the event log.
//
//   - A [Stream] reads one stream: a single record or fact, a span of them, or the facts since the last read.
//     [Fold] turns it into an entity's state. Its constructor says whether a missing stream is an error.
//   - A [Scanner] brings indexes of the whole log up to its head, and reports a long read.
//   - [Tail] passes on new events until the first error, and a [Follower] continues after errors.
//
// The position from which a read continues belongs to the caller, because it must change together with the state
// that it describes. Package saved stores both as a checkpoint. It is separate so that a reader need not link Pebble.
//
// A [Fence] ties the removal of content to a state of the log, so that a process which was paused and replaced removes
// nothing when it resumes.
//
// This package is not offered to other programs, and may change in any release.
package logread
