// Package submit turns a user's files into a pipeline, and the pipeline's outputs into files. It is the logic of
// "shardy run", without flags and without a terminal. Package client has the calls that it makes.
//
// # Design
//
// A [Request] says what to run. A [Workspace] is the user's side, with the files, the streams and a [Console] for
// messages. A [Remote] is the orchestrator, with a display for the [Progress]. A run has three steps:
//
//  1. [Prepare] binds the settings into each program, cuts the input into [Chunks], and searches both for credentials.
//     The result is a [Batch]. A caller that makes its own chunks, as package inference does, passes one to [Compute].
//  2. The modules are admitted, and the pipeline is submitted with its first chunks. The rest of the upload, the wait
//     and the download then run at once.
//  3. The outputs become a file, a directory or a table. If chunks have failed, the user receives the command that
//     continues the run. A [Recorder] writes the provenance file.
//
// A [Replay] performs the first step for a recorded command, and hands the work to package provenance. A run and its
// verification thus derive their chunks and their files with the same code.
//
// Package split finds the records of a text, package sweep expands parameters into tasks, package pythonjob encodes
// scripts with their packages, and package credential recognises secrets.
//
// # Invariants
//
//   - The same input is cut in the same way, whether it is a file or a pipe, because only equal chunks reuse a verdict.
//     Where the size depends on the fleet, [Options.KeepSizing] remembers it. A file that changes while it is read is
//     an error.
//   - Every file is declared to the [FileGuard] before it is read or written. An output therefore never replaces an
//     input, a provenance file lists all inputs, and a replay reads no others.
//   - A regular output file is replaced atomically. Outputs are provisional until their pipeline completes, so a
//     corrected one is written again. A pipe cannot be rewritten, and gets an error instead.
//   - In the directories of tasks, a file is deleted only if it is recorded as a result.
//   - A command that is suggested after a failure keeps the verified chunks and the states of long ones, or the message
//     says what it repeats.
//
// Messages name options by their flags. A failure of a known kind is an [Error], which the caller maps to an exit code.
//
// This package is not offered to other programs, and may change in any release.
package submit
