// Package referee recomputes chunks to decide disputes between workers and to check accepted results.
//
// The referee only reports its findings. Package actors/host/internal/checks queues its work, and the job entity
// decides how a ruling affects the verdict; see package verification. A ruling can convict a worker, so a failure of
// the sandbox or of this machine MUST NOT be reported as a result.
//
// # Where a chunk runs
//
//   - On a trusted worker of the operator, if one is connected. The check is a job that only those workers may run, so
//     it survives lost connections like any other (checkjobs.go). It has no budget.
//   - Otherwise in the short sandbox, for up to ten seconds. A longer chunk starts again in the long sandbox, so that
//     it does not hold up short ones.
//   - A sample may also use idle cores, at the lowest priority and without a budget (idle.go).
//
// Checks begin on wazero, which compiles sooner. A chunk in segments continues on wasmtime after a minute of fuel, if
// the binary has it. A segment for which a trusted worker exceeds the policy's maximum timeout is computed locally,
// unless there is no budget for that. A long segment is saved every few minutes, as on a worker, and continues from there
// after an interruption or a restart.
//
// # Budgets
//
// Workers can cause disputes at will, so each of the two sandboxes has a budget of CPU time per minute (budget.go). A
// dispute waits for it. A check of an accepted result does not, and leaves a quarter for disputes. Half of each budget
// is reserved for samples. It goes first to the tenant, and then to the pipeline, for which the referee has recently
// worked least. A long check gives way to another long request only once.
//
// A run waits for its first check once that has begun. If that check is interrupted or has several segments, it may
// therefore exceed the budget. A chunk in segments does so for an hour at most, and then proceeds at the budget's rate.
// A run stops waiting if the referee is too busy to continue the check within about a minute. The check stays queued.
// The check of a GPU kernel can take far longer than its task, so a run without a bound does not wait for its end.
//
// The local runs of modules above 512 MiB also share a budget of memory (memory.go). A run that lacks memory moves to the
// long sandbox, and waits there before it reads its input. A dispute interrupts the runs on idle cores for that.
//
// # GPU kernels
//
// For a kernel that is too expensive to repeat, the referee computes only a few workgroups, with the algorithms of
// package dispute. That can prove a result wrong, but never right. It computes the whole chunk in these cases:
//
//   - The job has an allowance.
//   - The kernel has one pass, and writes its result with atomics, so any workgroup may have changed the disputed word.
//   - The kernel has several passes, and more than seven buffers or more than 16 MiB of writable ones. Workers return
//     their intermediate buffers in one additional result buffer, which would exceed the limits.
//   - The part to recompute is more than half of a kernel with several passes. If a pass changes the disputed word with
//     atomics, that part is the whole pass.
//
// This package is not offered to other programs, and may change in any release.
package referee
