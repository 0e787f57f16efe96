// Package saves keeps the progress of long tasks on disk, for workers, the referee and the command that verifies a run.
//
// A save is the image of a paused task (see package sandbox), and a label by which its owner recognises the task.
//
//   - A save replaces the previous one atomically, and is durable when [File.Write] returns. Only if the limit leaves no
//     space for both is the previous one removed first.
//   - A damaged save is never continued. Its label is refused when the directory is opened, or its image when it is read.
//   - The files of a [Dir] stay within its limit, including those that are being written, and do not fill the disk.
//   - Saves that are merely due write 2 MiB a second on average, so that a task cannot wear out a disk. Each task is
//     nevertheless saved every nine minutes.
//
// This package is not offered to other programs, and may change in any release.
package saves
