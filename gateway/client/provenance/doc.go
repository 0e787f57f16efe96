// Package provenance describes a finished run as an in-toto Statement, and checks such a description without trusting
// it. docs/how-to/verify.md has the format.
//
// A statement claims that a command, applied to some input files, yields some output files. The caller derives the
// [Work] from that command alone, with the code that submits runs. [Verify] then takes these steps:
//
//  1. It converts the claimed output of each chunk to the output files again, which must give exactly those files.
//  2. It cuts the input again, which must give exactly the recorded chunks.
//  3. It draws chunks with its own randomness, and computes them in the workers' sandbox. From a stage that joins
//     outputs on, it computes every chunk, because one of them can stand for the whole input.
//
// # Invariants
//
//   - All claims are fixed before the draw, so the bound of package sample applies to the statement's author as it does
//     to workers.
//   - No recorded digest or version can make a check succeed. They only locate a difference, or show that another
//     release may explain it. Such a check is inconclusive, and confirms nothing.
//   - A recorded resumption can raise a limit but never lower one, which would excuse omitted chunks (limits.go).
//   - No path may leave the [Root]. The outcome would otherwise tell the author which files exist on this machine.
//   - A successful check has computed at least one chunk, and its [Report] names what it has not checked.
//
// The package contacts no server, and does not check the signatures of an envelope.
//
// This package is not offered to other programs, and may change in any release.
package provenance
