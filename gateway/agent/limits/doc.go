// Package limits keeps a worker within the limits that the owner of its machine sets, and reports what it does.
//
// A [Governor] combines the [Settings], the owner's commands and the state of the [Machine], which is its power source
// and the load of other programs. A pure function turns them into a plan for the [Worker] (decide.go). A limit that
// cannot be checked pauses the worker, and a bad edit of the settings file leaves the previous settings in force.
//
// Commands reach a running worker through a Unix socket in its private state directory (control.go). Workers with the
// same settings file list themselves beside it, or in the user's cache directory, so that a pause reaches them all
// (roster.go). It misses a worker that can write to neither, one of another user, and one of a release without that
// list.
//
// # Priority
//
// Linux compares nice values only within a session, so each sandbox process has its own session, with twice the
// worker's nice value, up to 19. In a CPU cgroup, Linux ignores sessions, and the service has the weight 1 instead.
//
// A slow benchmark would put the worker into too low a tier. Benchmarks are therefore exempt from the CPU share, and
// with compilations from the low priority, for 20 seconds and then for 1% of the time. The service has the weight 100
// meanwhile. The CPU share that a worker declares lengthens its deadlines, even beyond the policy's
// max_execution_timeout_ms.
//
// This package is not offered to other programs, and may change in any release.
package limits
