// Package verification is the root of the rules by which Shardy accepts the results of untrusted workers. Keys are
// free, so any number of workers may belong to one attacker. Only the referee, which recomputes chunks, is assumed to
// be correct.
//
// # The rules
//
// The subpackages are pure, and each makes a different promise:
//
//   - proof and attest say when two results are equal, and bind each to its worker and attempt. A signature shows who
//     sent a result, and never that it is right.
//   - quorum counts the votes of identity groups, independently of their order. It stops faulty machines and single
//     liars, but not colluders who hold all replicas. Package dispatch makes that unlikely.
//   - sample has the referee recompute a secret part of each pipeline, and states a bound on its wrong chunks. The
//     bound holds even if all workers collude.
//   - ringer issues verified jobs again, to test workers.
//
// Outside of this directory, package allowance bounds the wrong results of single jobs, package job applies the rules
// to one chunk, and package worker keeps each worker's record.
//
// # The shells
//
// Package actors/host/internal/checks supplies the secrets, clocks and queues, and passes the referee's findings to the
// entities. Package gateway/referee computes. Neither decides anything about a result, so the audit can repeat every
// verdict from the log.
//
// # Invariants
//
//   - Votes alone never quarantine or penalise a worker, because colluders can outvote an honest one. Only the
//     referee's result or a ban makes a worker caught.
//   - A failed task counts against its worker only if another worker then computes it, and the referee quickly gets the
//     same result. Lost connections, downloads and a lack of memory never count, and a worker that no other can replace
//     is never quarantined for failures.
//   - Nothing that a worker receives shows whether its chunk will be checked.
//   - No pipeline completes with an unchecked result of a worker that was caught while it ran. That worker gets further
//     chunks of the pipeline only if no other can take them.
//   - In a pipeline with a bound, a result with implausibly much fuel is checked before it is accepted. The history for
//     that is in memory, so the first results of a stage wait for the referee again after a restart, and at each
//     member. The statement does not count these checks.
//
// # Marks
//
// A completed pipeline is not corrected when one of its workers is caught later. This package itself has the [Mark]
// that such a pipeline gets. The API and the audit share it, so that they mark the same pipelines in the same words.
//
// This package is not offered to other programs, and may change in any release.
package verification
